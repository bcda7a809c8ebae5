/** Splits the bodies of CDN responses into chunks, and limits how much is read from the CDN. */
import { MAX_OBJECT_LEN } from "../constants/media/limits.js";
import { chunkSize, type ByteRange, type ObjectKey, type ObjectKind } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import { TokenBucket } from "./pacer.js";
import type { Reason } from "./scheduler/choice.js";
import type { CdnLease } from "./types.js";

export interface Fetch {
  readonly object: ObjectKey;
  readonly reason: Reason;
  readonly body: Body;
  readonly ranged: boolean;
  /** When the last update arrived, or undefined until the request is sent. */
  active?: number;
}

type Emit = (index: number, bytes: Uint8Array) => void;

/** Splits a response body into an object's chunks. It does not verify or store them. */
export class Body {
  readonly #objectStart: number;
  #objectEnd: number | undefined;
  #askedStart: number;
  #askedEnd: number | undefined;
  #position: number | undefined;
  readonly #size: number;
  readonly #buffer: Uint8Array;
  #filled = 0;
  #next = 0;

  private constructor(
    kind: ObjectKind,
    byteRange: ByteRange | undefined,
    length: number | undefined,
  ) {
    this.#size = chunkSize(kind);
    this.#buffer = new Uint8Array(this.#size);
    this.#objectStart = byteRange?.offset ?? 0;
    const size = length ?? byteRange?.length;
    this.#objectEnd = size === undefined ? undefined : this.#objectStart + size;
    this.#askedStart = this.#objectStart;
    this.#askedEnd = this.#objectEnd;
  }

  static whole(kind: ObjectKind, byteRange: ByteRange | undefined): Body {
    return new Body(kind, byteRange, undefined);
  }

  static run({ key, byteRange, length }: Descriptor, first: number, count: number): Body {
    const body = new Body(key.kind, byteRange, length);
    body.#askedStart = body.#objectStart + first * body.#size;
    body.#askedEnd = Math.min(body.#objectStart + length, body.#askedStart + count * body.#size);
    return body;
  }

  /** Sets the object's length, if it becomes known while the body is being read. */
  limit(length: number): void {
    this.#objectEnd = this.#objectStart + length;
    this.#askedEnd = Math.min(this.#askedEnd ?? Infinity, this.#objectEnd);
  }

  start(partial: boolean): void {
    const from = partial ? this.#askedStart : 0;
    if (!partial) {
      this.#askedStart = this.#objectStart;
      this.#askedEnd = this.#objectEnd;
    }
    this.#position = from;
    this.#next = Math.floor((this.#askedStart - this.#objectStart) / this.#size);
  }

  get isDone(): boolean {
    return (
      this.#askedEnd !== undefined &&
      this.#position !== undefined &&
      this.#position >= this.#askedEnd
    );
  }

  /** Whether the head has arrived, and bytes are still to come. */
  get isArriving(): boolean {
    return this.#position !== undefined && !this.isDone;
  }

  /** Adds the next bytes. Returns false if the body is longer than an object may be. */
  push(bytes: Uint8Array, emit: Emit): boolean {
    const at = this.#position ?? 0;
    const end = at + bytes.length;
    this.#position = end;
    const from = Math.max(this.#askedStart, at);
    const to = Math.min(this.#askedEnd ?? Infinity, end);
    if (from >= to) return true;
    if (to - this.#objectStart > MAX_OBJECT_LEN) return false;
    let rest = bytes.subarray(from - at, to - at);
    while (rest.length > 0) {
      const piece = rest.subarray(0, Math.max(1, this.#chunkLength() - this.#filled));
      this.#buffer.set(piece, this.#filled);
      this.#filled += piece.length;
      rest = rest.subarray(piece.length);
      if (this.#filled >= this.#chunkLength()) this.#emit(emit);
    }
    return true;
  }

  /** Ends the body. Returns whether all requested bytes have arrived. */
  end(emit: Emit): boolean {
    if (this.#filled > 0) this.#emit(emit);
    return this.#position !== undefined && this.#position >= (this.#askedEnd ?? 0);
  }

  #emit(emit: Emit): void {
    emit(this.#next, this.#buffer.slice(0, this.#filled));
    this.#filled = 0;
    this.#next += 1;
  }

  #chunkLength(): number {
    const length = this.#objectEnd === undefined ? Infinity : this.#objectEnd - this.#objectStart;
    return Math.min(this.#size, length - this.#next * this.#size);
  }
}

/** Limits what this peer reads from the CDN beyond its assignment. */
export class Lease {
  readonly #bucket: TokenBucket;
  #expires: number | undefined;

  constructor(private readonly fallback: CdnLease) {
    this.#bucket = new TokenBucket(fallback.rateBps, fallback.burstBytes, 0);
  }

  grant(lease: CdnLease | undefined, now: number): void {
    const granted = lease ?? this.fallback;
    this.#bucket.configure(granted.rateBps, granted.burstBytes, now);
    this.#expires = lease && now + lease.lifetimeMs;
  }

  /**
   * Takes bytes if the lease allows it. When a lease expires, the default one applies, so that a
   * viewer can always fall back to the CDN without asking the orchestrator.
   */
  tryTake(bytes: number, now: number): boolean {
    if (this.#expires !== undefined && now >= this.#expires) this.grant(undefined, now);
    return this.#bucket.tryTake(bytes, now);
  }
}
