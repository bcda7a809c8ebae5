/**
 * What to send to one child next: its subscriptions, and the chunks that it has requested.
 *
 * A subscription is a cursor that moves through the ring in push order and waits at the newest
 * chunk. Nothing is queued or copied for a child, and no state is kept per chunk. Requested chunks
 * go first, because a play-out deadline is near.
 */
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { initOf } from "../media/statement.js";
import type { ChunkRun, Cursor, Subscribe } from "./frame.js";
import type { Ring } from "./ring.js";
import type { RingObject } from "./ring_object.js";
import { StatementCursor } from "./statement_cursor.js";

const MAX_SUBSCRIPTIONS = 64;
const MAX_REQUESTS = 128;
const MAX_CANCELLED = 64;
const MAX_RECENT = 16;
const REQUEST_LIFETIME = 2_000;
const MAX_STEPS = 4_096;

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

interface Wish {
  readonly object: ObjectKey;
  next: number;
  end: number;
  readonly since: number;
}

export class Downstream {
  subscriptions: Subscription[] = [];
  /** The child's position in the statements about each track with a subscription. */
  statements: StatementCursor[] = [];
  #wishes: Wish[] = [];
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
    this.#wishes = this.#wishes.filter((wish) => wish.object.track !== track);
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
    for (const wish of this.#wishes)
      if (sameKey(wish.object, object) && wish.end <= end) wish.end = Math.min(wish.end, first);
    this.#wishes = this.#wishes.filter((wish) => wish.next < wish.end);
  }

  request(object: ObjectKey, runs: readonly ChunkRun[], now: number): boolean {
    this.#wishes = this.#wishes.filter((wish) => !sameKey(wish.object, object));
    for (const { first, count } of runs) {
      if (this.#wishes.length >= MAX_REQUESTS) return false;
      this.#wishes.push({ object, next: first, end: first + count, since: now });
    }
    return true;
  }

  /** Whether the child has requested chunks of an object and still waits for them. */
  waitsFor(object: ObjectKey): boolean {
    return this.#wishes.some((wish) => sameKey(wish.object, object));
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
    const wish = this.#nextWish(ring, now);
    if (wish) {
      this.#cause = "request";
      return wish;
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

  #nextWish(ring: Ring, now: number): Next | undefined {
    for (const [position, wish] of this.#wishes.entries()) {
      const object = ring.get(wish.object);
      let next: Next | undefined;
      // The child has to learn that its request has ended, because its parent omits these chunks.
      if (object?.isTaken && now - wish.since < REQUEST_LIFETIME) {
        if (object.chunk(wish.next))
          next = { type: "chunk", object: wish.object, chunk: wish.next, stripe: 0 };
      } else {
        next = { type: "unavailable", object: wish.object };
      }
      const first = this.#wishes[0];
      if (next && first) {
        // The request that is served next must be the first in the list: see `sentWish`.
        this.#wishes[position] = first;
        this.#wishes[0] = wish;
        return next;
      }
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
      this.#sentWish(next);
    } else if (cause) {
      this.#turn += 1;
      this.subscriptions
        .find((s) => s.track === cause.track && s.stripe === cause.stripe)
        ?.sent(next);
    }
  }

  #sentWish(next: Next): void {
    if (next.type === "unavailable") {
      this.#wishes = this.#wishes.filter((wish) => !sameKey(wish.object, next.object));
    } else if (next.type === "chunk") {
      const wish = this.#wishes[0];
      if (!wish || !sameKey(wish.object, next.object) || wish.next !== next.chunk) return;
      wish.next += 1;
      if (wish.next >= wish.end) this.#wishes.shift();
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
      const chunk = object.chunk(cursor.chunk) ? cursor.chunk : this.#lastHeld(object);
      if (chunk === undefined) return undefined;
      return { type: "chunk", object: key, chunk, stripe: this.stripe };
    }
    return undefined;
  }

  /** Returns one of an object's last chunks. Those come first if this peer reads them from the CDN. */
  #lastHeld(object: RingObject): number | undefined {
    const last = this.#firstOfStripe(object.chunkCount) - this.stripes;
    for (let chunk = last; object.chunk(chunk); chunk -= this.stripes)
      if (!this.#skips(object.key, chunk)) return chunk;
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
  const held = ring.ofTrack(track).findLast(({ key, isTaken }) => isPlayed(key) && isTaken);
  // Start at the first part of a segment: a part in the middle is of no use on its own.
  return held && { object: { ...held.key, part: 0 }, chunk: 0 };
}
