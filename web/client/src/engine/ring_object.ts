/** An object in the ring: its statement, its chunks, and who is to deliver the missing ones. */
import { lastOf } from "../compat/arrays.js";
import type { ObjectKey } from "../media/object.js";
import { chunkCount, type Descriptor, type SignedStatement } from "../media/statement.js";
import type { Provenance } from "../publication.js";
import type { ChunkRun } from "./frame.js";

export type Status = "absent" | "wanted" | "complete" | "lost";

export function nowhere(): Provenance {
  return { parentBytes: 0, standbyBytes: 0, cdnBytes: 0 };
}

/**
 * Who is to deliver a missing chunk, or has delivered one that is held: the id of a neighbour or of a
 * request to the CDN, the stripe's parent ({@link PUSHED}), or nobody ({@link OPEN}).
 */
export type Claim = string | number;
export const PUSHED = -1;
export const OPEN = 0;

/** The bitmap of a neighbour's last HAVE. */
export type Offer = Uint8Array | "sought" | "refused";

export const isOffered = (offer: Offer, chunk: number): boolean =>
  typeof offer === "object" && ((offer[chunk >> 3] ?? 0) & (1 << (chunk % 8))) > 0;

export class RingObject {
  readonly #chunks: (Uint8Array | undefined)[];
  readonly claims: Claim[];
  readonly offers = new Map<string, Offer>();
  from = nowhere();
  missing: number;
  /** The missing chunks that have arrived, and are being hashed. */
  readonly hashing = new Set<number>();
  status: Status = "absent";
  /** Where the object begins on its track's timeline, in ms. */
  position = 0;
  /** Whether the player knows the object, so that its chunks can be published. */
  listed = false;
  /** When the peer began to receive the object. */
  wantedAt = 0;
  /** When a chunk of it last arrived. */
  grownAt = 0;
  /** When the real player needs the object, if it has said so. */
  neededAt = Infinity;
  isAskedFor = false;
  failedFetches = 0;
  retryAt = 0;

  constructor(
    readonly signed: SignedStatement,
    readonly descriptor: Descriptor,
    readonly arrived: number,
  ) {
    this.#chunks = new Array<Uint8Array | undefined>(chunkCount(descriptor)).fill(undefined);
    this.missing = this.#chunks.length;
    this.claims = this.#chunks.map(() => PUSHED);
  }

  get key(): ObjectKey {
    return this.descriptor.key;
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

  get holdsAny(): boolean {
    return this.missing < this.#chunks.length;
  }

  put(index: number, bytes: Uint8Array): boolean {
    if (index >= this.#chunks.length || this.#chunks[index]) return false;
    this.#chunks[index] = bytes;
    this.missing -= 1;
    return true;
  }

  dropChunks(): void {
    this.#chunks.fill(undefined);
    this.claims.fill(OPEN);
    this.offers.clear();
    [this.missing, this.from] = [this.chunkCount, nowhere()];
  }

  get bytes(): number {
    return this.#chunks.reduce((sum, chunk) => sum + (chunk?.length ?? 0), 0);
  }

  missingChunks(): number[] {
    return [...this.#chunks.keys()].filter((chunk) => !this.#chunks[chunk]);
  }

  /** Returns the missing chunks with this claim. */
  claimed(claim: Claim): number[] {
    return this.missingChunks().filter((chunk) => this.claims[chunk] === claim);
  }

  /** Returns the id of the request to the CDN that is to deliver a chunk, or 0. */
  fetchOf(chunk: number): number {
    const claim = this.claims[chunk];
    return typeof claim === "number" ? Math.max(claim, 0) : 0;
  }

  /** Frees the missing chunks with this claim for other sources. */
  release(claim: Claim): void {
    for (const chunk of this.claimed(claim)) this.claims[chunk] = OPEN;
  }

  /** Forgets what a neighbour has offered, and what was requested from it. */
  forget(peer: string): void {
    this.offers.delete(peer);
    this.release(peer);
  }

  /** Returns one bit for each chunk that is held, the lowest bit first. */
  bitmap(): Uint8Array {
    return Uint8Array.from({ length: Math.ceil(this.chunkCount / 8) }, (_, at) =>
      this.#chunks.slice(at * 8, at * 8 + 8).reduceRight((bits, it) => bits * 2 + (it ? 1 : 0), 0),
    );
  }
}

/** Combines chunks into ascending runs. */
export function runs(chunks: readonly number[]): ChunkRun[] {
  const found: { first: number; count: number }[] = [];
  for (const chunk of [...chunks].sort((a, b) => a - b)) {
    const last = lastOf(found);
    if (last && last.first + last.count === chunk) last.count += 1;
    else found.push({ first: chunk, count: 1 });
  }
  return found;
}

export const chunksOf = ({ first, count }: ChunkRun): number[] =>
  Array.from({ length: count }, (_, at) => first + at);
