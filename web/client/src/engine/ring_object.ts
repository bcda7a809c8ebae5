/** An object in the ring: its statement, its chunks, and the state of each stripe's share. */
import type { ObjectKey } from "../media/object.js";
import { chunkCount, type Descriptor, type SignedStatement } from "../media/statement.js";

export type Status = "absent" | "wanted" | "complete" | "lost";
export type Run = readonly [first: number, count: number];

/** How many bytes came from each kind of source. */
export interface Provenance {
  parentBytes: number;
  standbyBytes: number;
  cdnBytes: number;
}

export function nowhere(): Provenance {
  return { parentBytes: 0, standbyBytes: 0, cdnBytes: 0 };
}

/** The state of the chunks of an object that belong to one stripe. */
export interface Share {
  missing: number;
  from: Provenance;
  lastChunk: number;
  asked: { readonly peer: string; readonly at: number } | undefined;
  /** The first chunk that the parent was told to omit, because the CDN was asked for it. */
  withdrawn: number;
  /** The last two peers that reported that they lack the object. */
  refusedBy: readonly string[];
}

export class RingObject {
  #chunks: (Uint8Array | undefined)[];
  #shares: Share[] = [];
  #earlier = nowhere();
  #readings: { id: number; first: number; count: number }[] = [];
  missing: number;
  status: Status = "absent";
  /** Where the object begins on its track's timeline, in ms. */
  position = 0;
  /** Whether the player knows the object, so that its chunks can be published. */
  listed = false;
  playerWaits: number | undefined;
  /** When the real player needs the object, if it has said so. */
  neededAt = Infinity;
  isAskedFor = false;
  failedFetches = 0;
  retryAt = 0;

  constructor(
    readonly signed: SignedStatement,
    readonly descriptor: Descriptor,
    stripes: number,
    readonly arrived: number,
  ) {
    this.#chunks = new Array<Uint8Array | undefined>(chunkCount(descriptor)).fill(undefined);
    this.missing = this.#chunks.length;
    this.restripe(stripes);
  }

  get key(): ObjectKey {
    return this.descriptor.key;
  }

  restripe(stripes: number): void {
    this.#earlier = this.from();
    this.#shares = Array.from({ length: Math.max(1, stripes) }, () => ({
      missing: 0,
      from: nowhere(),
      lastChunk: 0,
      asked: undefined,
      withdrawn: Infinity,
      refusedBy: [],
    }));
    this.#countMissing();
  }

  #countMissing(): void {
    this.missing = 0;
    for (const share of this.#shares) share.missing = 0;
    for (const [index, chunk] of this.#chunks.entries()) {
      if (chunk) continue;
      this.missing += 1;
      this.share(this.stripeOf(index)).missing += 1;
    }
  }

  /** Whether this peer has the object or receives it. */
  get isTaken(): boolean {
    return this.status === "wanted" || this.status === "complete";
  }

  get chunkCount(): number {
    return this.#chunks.length;
  }

  chunk(index: number): Uint8Array | undefined {
    return this.#chunks[index];
  }

  stripeOf(chunk: number): number {
    return chunk % this.#shares.length;
  }

  share(stripe: number): Share {
    const share = this.#shares[stripe];
    if (!share)
      throw new RangeError("invariant: an object has as many shares as its track stripes");
    return share;
  }

  from(): Provenance {
    const from = { ...this.#earlier };
    for (const share of this.#shares) {
      from.parentBytes += share.from.parentBytes;
      from.standbyBytes += share.from.standbyBytes;
      from.cdnBytes += share.from.cdnBytes;
    }
    return from;
  }

  get holdsAny(): boolean {
    return this.missing < this.#chunks.length;
  }

  put(index: number, bytes: Uint8Array): boolean {
    if (index >= this.#chunks.length || this.#chunks[index]) return false;
    this.#chunks[index] = bytes;
    this.missing -= 1;
    this.share(this.stripeOf(index)).missing -= 1;
    return true;
  }

  dropChunks(): void {
    this.#chunks.fill(undefined);
    this.#earlier = nowhere();
    for (const share of this.#shares) share.from = nowhere();
    this.#countMissing();
  }

  /** Returns the missing chunks of a stripe that are not being read from the CDN. */
  unread(stripe: number): number[] {
    const found: number[] = [];
    for (let index = stripe; index < this.#chunks.length; index += this.#shares.length)
      if (!this.#chunks[index] && !this.#isRead(index)) found.push(index);
    return found;
  }

  /** Returns so many of each stripe's last unread chunks. */
  unreadRuns(count: (stripe: number) => number): Run[] {
    const chosen = new Set(
      this.#shares.flatMap((_, stripe) => this.unread(stripe).reverse().slice(0, count(stripe))),
    );
    return this.#runs((index) => chosen.has(index));
  }

  /**
   * Returns the runs that a source of the stripe need not send, because they are held or being read
   * from the CDN. The runs may include chunks of other stripes.
   */
  hadRuns(stripe: number): Run[] {
    const stripes = this.#shares.length;
    return this.#runs((index, held) => held || this.#isRead(index)).filter(
      ([first, count]) => (stripe + stripes - this.stripeOf(first)) % stripes < count,
    );
  }

  #runs(belongs: (index: number, held: boolean) => boolean): Run[] {
    const runs: [number, number][] = [];
    for (const [index, chunk] of this.#chunks.entries()) {
      if (!belongs(index, chunk !== undefined)) continue;
      const last = runs.at(-1);
      if (last && last[0] + last[1] === index) last[1] += 1;
      else runs.push([index, 1]);
    }
    return runs;
  }

  get bytes(): number {
    return this.#chunks.reduce((sum, chunk) => sum + (chunk?.length ?? 0), 0);
  }

  beginReading(id: number, first: number, count: number): void {
    this.#readings.push({ id, first, count });
  }

  endReading(id: number): boolean {
    const before = this.#readings.length;
    this.#readings = this.#readings.filter((reading) => reading.id !== id);
    return this.#readings.length < before;
  }

  /**
   * Lets other sources deliver the chunks of a request that makes no progress. Does nothing if
   * there are other requests for this object.
   */
  passOver(id: number): void {
    if (this.#readings.length === 1 && this.endReading(id)) this.beginReading(id, 0, 0);
  }

  /**
   * Records that a request brings the whole object. Returns the ids of the other requests,
   * which are now redundant.
   */
  readsAll(id: number): number[] {
    const others = this.#readings.map((reading) => reading.id).filter((other) => other !== id);
    this.#readings = [{ id, first: 0, count: this.#chunks.length }];
    return others;
  }

  takeReadings(): number[] {
    const ids = this.#readings.map((reading) => reading.id);
    this.#readings = [];
    return ids;
  }

  get isBeingRead(): boolean {
    return this.#readings.length > 0;
  }

  /** Whether any missing chunk of a stripe is being read from the CDN. */
  shareIsRead(stripe: number): boolean {
    return this.#chunks.some(
      (chunk, index) => !chunk && this.stripeOf(index) === stripe && this.#isRead(index),
    );
  }

  #isRead(index: number): boolean {
    return this.#readings.some(({ first, count }) => index >= first && index - first < count);
  }
}
