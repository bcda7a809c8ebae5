/**
 * What to send to one child next: its subscriptions, and the chunks that it has requested.
 *
 * A subscription is a cursor that moves through the ring in push order and waits at the newest
 * chunk. Nothing is queued or copied for a child, and no state is kept per chunk. Requested chunks
 * go first, because a play-out deadline is near.
 */
import { findLast } from "../compat/arrays.js";
import {
  MAX_CANCELLED,
  MAX_RECENT,
  MAX_REQUESTS,
  MAX_STEPS,
  MAX_SUBSCRIPTIONS,
  REQUEST_LIFETIME,
} from "../constants/core/downstream.js";
import { MAX_CHUNKS } from "../constants/media/limits.js";
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { initOf } from "../media/statement.js";
import type { ChunkRun, Cursor, Subscribe } from "./frame.js";
import { KeyMap } from "./key_map.js";
import type { Ring } from "./ring.js";
import { chunksOf, type RingObject } from "./ring_object.js";
import { StatementCursor } from "./statement_cursor.js";

/** The next item to send to a child. */
export type Next =
  | { readonly type: "statement"; readonly object: ObjectKey }
  | {
      readonly type: "chunk";
      readonly object: ObjectKey;
      readonly chunk: number;
      readonly stripe: number;
    }
  | { readonly type: "unavailable"; readonly object: ObjectKey };

type Cause = "request" | { readonly track: number; readonly stripe: number };
type InitStep = "statement" | "sent" | number;

export class Downstream {
  subscriptions: Subscription[] = [];
  /** The child's position in the statements about each track with a subscription. */
  statements: StatementCursor[] = [];
  readonly #requests = new KeyMap<{ readonly until: number; chunks: number[] }>();
  /** The objects that the neighbour seeks, with the number of missing chunks in the last HAVE. */
  sought: { readonly object: ObjectKey; told?: number }[] = [];
  #turn = 0;
  #cause: Cause | undefined;
  /** The chunks that were sent last. The child may ask for them again before they have arrived. */
  #recent: Cursor[] = [];

  /** Starts or moves a subscription. Returns false if the child has too many. */
  subscribe(subscribe: Subscribe, logEnd: number): boolean {
    const { track } = subscribe;
    this.#keep((s) => s.track !== track || s.stripe !== subscribe.stripe);
    if (this.subscriptions.length >= MAX_SUBSCRIPTIONS) return false;
    if (!this.statements.some((cursor) => cursor.track === track))
      this.statements.push(new StatementCursor(track, logEnd));
    this.subscriptions.push(new Subscription(subscribe));
    return true;
  }

  unsubscribe(track: number, stripe: number): void {
    this.#keep((s) => s.track !== track || s.stripe !== stripe);
    // The child may drop the track with all its chunks.
    if (this.subscriptions.every((s) => s.track !== track))
      this.#recent = this.#recent.filter(({ object }) => object.track !== track);
  }

  dropTrack(track: number): void {
    this.#keep((s) => s.track !== track);
    for (const [key] of this.#requests.ofTrack(track)) this.#requests.delete(key);
  }

  #keep(which: (subscription: Subscription) => boolean): void {
    this.subscriptions = this.subscriptions.filter(which);
    this.statements = this.statements.filter(({ track }) =>
      this.subscriptions.some((s) => s.track === track),
    );
  }

  /** Determines where new subscriptions start, as far as this is possible. */
  start(ring: Ring): void {
    for (const subscription of this.subscriptions) {
      const statements = this.statements.find(({ track }) => track === subscription.track);
      if (statements && !subscription.isCovered) subscription.start(ring, statements);
    }
  }

  /** Returns the next object that this peer had before the child subscribed and must describe. */
  earlier(ring: Ring): RingObject | undefined {
    for (const cursor of this.statements) {
      const object = cursor.earlier(ring);
      if (object) return object;
    }
    return undefined;
  }

  /** Records that the descriptor of the object from {@link earlier} was sent. */
  sentEarlier(object: RingObject, ring: Ring): void {
    this.statements.find(({ track }) => track === object.key.track)?.sentEarlier(object, ring);
  }

  cancel(object: ObjectKey, first: number, count: number): void {
    const end = count === 0 ? Infinity : first + count;
    for (const s of this.subscriptions) if (s.track === object.track) s.cancel(object, first, end);
    const request = this.#requests.get(object);
    if (request) request.chunks = request.chunks.filter((it) => it < first || it >= end);
    if (request?.chunks.length === 0) this.#requests.delete(object);
  }

  /** Replaces the request for an object. Returns whether there was room for it. */
  request(object: ObjectKey, runs: readonly ChunkRun[], now: number): boolean {
    this.#requests.delete(object);
    if (this.#requests.size >= MAX_REQUESTS) return false;
    const chunks: number[] = [];
    for (const run of runs) if (chunks.length < MAX_CHUNKS) chunks.push(...chunksOf(run));
    this.#requests.set(object, { until: now + REQUEST_LIFETIME, chunks });
    return true;
  }

  /** Records that the neighbour seeks an object, and forgets the oldest one beyond the limit. */
  seek(object: ObjectKey): void {
    const others = this.sought.filter((it) => !sameKey(it.object, object));
    this.sought = [{ object }, ...others].slice(0, MAX_REQUESTS);
  }

  get isIdle(): boolean {
    return this.subscriptions.length === 0 && this.#requests.size === 0;
  }

  /** The oldest object that the neighbour has requested. */
  get firstRequest(): ObjectKey | undefined {
    return this.#requests.entries()[0]?.[0];
  }

  next(ring: Ring, now: number): Next | undefined {
    for (;;) {
      const next = this.#select(ring, now);
      if (next?.type !== "chunk") return next;
      if (!this.#recent.some((one) => one.chunk === next.chunk && sameKey(one.object, next.object)))
        return next;
      this.#advance(next);
    }
  }

  #select(ring: Ring, now: number): Next | undefined {
    const requested = this.#nextRequested(ring, now);
    if (requested) {
      this.#cause = "request";
      return requested;
    }
    const count = this.subscriptions.length;
    for (let offset = 0; offset < count; offset++) {
      const turn = (this.#turn + offset) % count;
      const subscription = this.subscriptions[turn];
      if (!subscription?.next(ring)) continue;
      // The tracks take turns. Of a track's stripes, the one that is needed first is served.
      const first = this.subscriptions
        .filter((one) => one.track === subscription.track && one.next(ring))
        .reduce((best, one) => (one.isBefore(best) ? one : best));
      this.#turn = turn;
      this.#cause = first;
      return first.next(ring);
    }
    return undefined;
  }

  #nextRequested(ring: Ring, now: number): Next | undefined {
    for (const [key, { until, chunks }] of this.#requests.entries()) {
      const object = ring.get(key);
      if (!object?.isTaken || now >= until) return { type: "unavailable", object: key };
      const chunk = chunks.find((it) => object.chunk(it));
      if (chunk !== undefined) return { type: "chunk", object: key, chunk, stripe: 0 };
    }
    return undefined;
  }

  /** Records that the item from {@link next} was sent. */
  sent(next: Next): void {
    if (next.type === "chunk") this.#recent = [next, ...this.#recent].slice(0, MAX_RECENT);
    this.#advance(next);
  }

  #advance(next: Next): void {
    const cause = this.#cause;
    this.#cause = undefined;
    if (cause === "request") {
      if (next.type === "chunk") this.cancel(next.object, next.chunk, 1);
      else this.#requests.delete(next.object);
    } else if (cause) {
      this.#turn += 1;
      this.subscriptions
        .find((s) => s.track === cause.track && s.stripe === cause.stripe)
        ?.sent(next);
    }
  }
}

/** A child's subscription to one stripe of a track. */
export class Subscription {
  readonly track: number;
  readonly stripe: number;
  readonly stripes: number;
  readonly forwards: boolean;
  #cursor: Cursor | undefined;
  #cancelled: { object: ObjectKey; first: number; end: number }[] = [];
  /** The init section that was last sent to the child, and which step of it comes next. */
  #init: { key: ObjectKey; step: InitStep } | undefined;
  /** Whether the child gets all descriptors that this subscription needs. */
  isCovered = false;

  constructor(subscribe: Subscribe) {
    ({
      track: this.track,
      stripe: this.stripe,
      stripes: this.stripes,
      cursor: this.#cursor,
      forwards: this.forwards = false,
    } = subscribe);
  }

  cancel(object: ObjectKey, from: number, to: number): void {
    let [first, end] = [from, to];
    this.#cancelled = this.#cancelled.filter((known) => {
      const touches = sameKey(known.object, object) && known.first <= end && first <= known.end;
      if (touches) [first, end] = [Math.min(first, known.first), Math.max(end, known.end)];
      return !touches;
    });
    if (this.#cancelled.length === MAX_CANCELLED) this.#cancelled.shift();
    this.#cancelled.push({ object, first, end });
  }

  /**
   * Determines where the subscription starts. Without a cursor from the child, this is possible as
   * soon as this peer has or receives a segment.
   */
  start(ring: Ring, statements: StatementCursor): void {
    let from = this.#cursor?.object;
    let init: ObjectKey | undefined;
    if (!from) {
      this.#cursor = newest(ring, this.track);
      if (!this.#cursor) return;
      from = ring.firstListed(this.#cursor.object);
      const first = ring.get(from);
      const needed = first && initOf(first.descriptor);
      init = needed && ring.get(needed)?.key;
    }
    this.isCovered = true;
    if (statements.covers(from)) return;
    statements.start(from, init, ring);
    this.#init = init && { key: init, step: 0 };
  }

  isBefore(subscription: Subscription): boolean {
    const [cursor, other] = [this.#cursor, subscription.#cursor];
    return (
      !!cursor &&
      !!other &&
      (compareKeys(cursor.object, other.object) || cursor.chunk - other.chunk) < 0
    );
  }

  next(ring: Ring): Next | undefined {
    for (let step = 0; step < MAX_STEPS; step++) {
      const cursor = this.#cursor;
      const object = cursor && ring.atOrAfter(cursor.object);
      if (!object) return undefined;
      const key = object.key;
      if (!sameKey(key, cursor.object)) {
        this.#cursor = { object: key, chunk: 0 };
        continue;
      }
      if (!object.isTaken) return { type: "unavailable", object: key };
      if (cursor.chunk >= object.chunkCount) {
        // The object is complete. Wait behind its last chunk until another object arrives.
        const after = ring.after(key);
        if (!after) return undefined;
        this.#cursor = { object: after.key, chunk: 0 };
        continue;
      }
      const init = this.#initBefore(ring, object);
      if (init === "wait") return undefined;
      if (init !== "pass") return init;
      if (this.#skips(key, cursor.chunk)) {
        this.#cursor = { object: key, chunk: cursor.chunk + 1 };
        continue;
      }
      const chunk = this.#heldFrom(cursor.chunk, object);
      if (chunk === undefined) return undefined;
      return { type: "chunk", object: key, chunk, stripe: this.stripe };
    }
    return undefined;
  }

  /** Returns the first chunk from this one on that is held and still to be sent. */
  #heldFrom(first: number, object: RingObject): number | undefined {
    for (let chunk = first; chunk < object.chunkCount; chunk += this.stripes)
      if (object.chunk(chunk) && !this.#skips(object.key, chunk)) return chunk;
    return undefined;
  }

  #firstOfStripe(chunk: number): number {
    return chunk + ((this.stripe + this.stripes - (chunk % this.stripes)) % this.stripes);
  }

  #skips(key: ObjectKey, chunk: number): boolean {
    const cancelled = this.#cancelled.some(
      ({ object, first, end }) => sameKey(object, key) && chunk >= first && chunk < end,
    );
    return this.#firstOfStripe(chunk) !== chunk || cancelled;
  }

  #initBefore(ring: Ring, object: RingObject): Next | "wait" | "pass" {
    const init = initOf(object.descriptor);
    if (!init || compareKeys(init, object.key) >= 0) return "pass";
    if (!this.#init || !sameKey(this.#init.key, init))
      this.#init = { key: init, step: "statement" };
    const { step } = this.#init;
    const held = ring.get(init);
    if (step === "sent" || !held?.isTaken) return "pass";
    if (step === "statement") return { type: "statement", object: init };
    const chunk = this.#firstOfStripe(step);
    if (held.chunk(chunk)) return { type: "chunk", object: init, chunk, stripe: this.stripe };
    return chunk >= held.chunkCount ? "pass" : "wait";
  }

  sent(next: Next): void {
    if (next.type === "statement") {
      this.#init = { key: next.object, step: 0 };
    } else if (next.type === "unavailable") {
      this.#stepOver(next.object);
    } else {
      this.#sentChunk(next.object, next.chunk);
    }
  }

  #sentChunk(object: ObjectKey, chunk: number): void {
    const elsewhere = this.#cursor && !sameKey(this.#cursor.object, object);
    if (
      this.#init &&
      typeof this.#init.step === "number" &&
      sameKey(this.#init.key, object) &&
      elsewhere
    ) {
      this.#init.step = chunk + 1;
    } else if (this.#cursor?.chunk === chunk && !elsewhere) {
      this.#cursor = { object: this.#cursor.object, chunk: chunk + 1 };
      if (object.kind === "init") this.#init = { key: object, step: "sent" };
    } else {
      // The runs of a stripe must touch, or many of them would displace each other.
      this.cancel(object, chunk, this.#firstOfStripe(chunk + 1));
    }
  }

  #stepOver(object: ObjectKey): void {
    const last = object.part === 0xffff_ffff;
    const successor = last
      ? { ...object, sequence: object.sequence + 1n, part: 0 }
      : { ...object, part: object.part + 1 };
    this.#cursor = { object: successor, chunk: 0 };
  }
}

function newest(ring: Ring, track: number): Cursor | undefined {
  const held = findLast(ring.ofTrack(track), ({ key, isTaken }) => isPlayed(key) && isTaken);
  // Start at the first part of a segment: a part in the middle is of no use on its own.
  return held && { object: { ...held.key, part: 0 }, chunk: 0 };
}
