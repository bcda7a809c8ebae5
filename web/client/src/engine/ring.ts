/**
 * The objects of all tracks, up to a limit in bytes. A chunk is in memory once, however many
 * children receive it.
 */
import {
  LISTED_BEFORE,
  MAX_OBJECTS_PER_TRACK,
  OBJECTS_OF_A_SEGMENT,
} from "../constants/core/ring.js";
import { PARTS } from "../constants/model/ids.js";
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { initOf, sameBytes, type Descriptor, type SignedStatement } from "../media/statement.js";
import { KeyMap } from "./key_map.js";
import { RingObject } from "./ring_object.js";

export class Ring {
  readonly #objects = new KeyMap<RingObject>();
  readonly #wanted = new KeyMap<true>();
  bytes = 0;

  constructor(private readonly limit: number) {}

  insert(
    descriptor: Descriptor,
    signed: SignedStatement,
    now: number,
  ): "new" | "known" | "conflict" {
    const known = this.#objects.get(descriptor.key);
    if (known && (known.descriptor.isUnread || descriptor.isUnread)) return "known";
    if (known) return sameBytes(known.signed.payload, signed.payload) ? "known" : "conflict";
    this.#objects.set(descriptor.key, new RingObject(signed, descriptor, now));
    return "new";
  }

  /** Forgets a neighbour's part in the objects that are being received. */
  forgetPeer(peer: string): void {
    for (const [key] of this.#wanted.entries()) this.get(key)?.forget(peer);
  }

  get(key: ObjectKey): RingObject | undefined {
    return this.#objects.get(key);
  }

  atOrAfter(key: ObjectKey): RingObject | undefined {
    const found = this.#objects.atOrAfter(key)?.[1];
    return found?.key.track === key.track ? found : undefined;
  }

  after(key: ObjectKey): RingObject | undefined {
    const found = this.#objects.after(key)?.[1];
    return found?.key.track === key.track ? found : undefined;
  }

  ofTrack(track: number): RingObject[] {
    return this.#objects.ofTrack(track).map(([, object]) => object);
  }

  /** Returns the first object that is listed for a player that starts at this segment. */
  firstListed(start: ObjectKey): ObjectKey {
    const older = this.ofTrack(start.track).filter(
      ({ key }) => compareKeys(key, start) < 0 && isPlayed(key) && key.part === 0,
    );
    return older.slice(-LISTED_BEFORE)[0]?.key ?? start;
  }

  wantedOf(track = -1): ObjectKey[] {
    return this.#wanted.ofTrack(track).map(([key]) => key);
  }

  get wantsAny(): boolean {
    return this.#wanted.size > 0;
  }

  want(key: ObjectKey): boolean {
    const object = this.#objects.get(key);
    if (object?.status !== "absent") return false;
    object.status = object.missing === 0 ? "complete" : "wanted";
    if (object.status === "wanted") this.#wanted.set(key, true);
    return true;
  }

  store(key: ObjectKey, index: number, bytes: Uint8Array): boolean {
    const object = this.#objects.get(key);
    if (object?.status !== "wanted" || !object.put(index, bytes)) return false;
    this.bytes += bytes.length;
    if (object.missing === 0) {
      object.status = "complete";
      this.#wanted.delete(key);
    }
    return true;
  }

  /**
   * Drops the chunks of the oldest objects while the ring exceeds its limit, and returns the keys
   * of these objects. Objects that arrived after `keepSince` lose their chunks only if the ring
   * exceeds twice its limit. Init sections keep theirs.
   */
  evict(keepSince: number): ObjectKey[] {
    const evicted: ObjectKey[] = [];
    while (this.bytes > this.limit) {
      let oldest: RingObject | undefined;
      for (const [, object] of this.#objects.entries()) {
        if (object.key.kind === "init" || !object.holdsAny) continue;
        if (!oldest || object.arrived < oldest.arrived) oldest = object;
      }
      if (!oldest || (oldest.arrived >= keepSince && this.bytes <= this.limit * 2)) break;
      this.release(oldest, "absent");
      evicted.push(oldest.key);
    }
    return evicted;
  }

  /** Drops an object's chunks. If it becomes absent rather than lost, it can be requested again. */
  release(object: RingObject, status: "absent" | "lost"): void {
    this.bytes -= object.bytes;
    object.dropChunks();
    this.#wanted.delete(object.key);
    object.status = status;
  }

  /**
   * Removes the oldest objects of a track if there are too many, except for init sections that
   * newer objects need. Returns the keys of the removed objects that had chunks.
   */
  prune(track: number, segments = MAX_OBJECTS_PER_TRACK): ObjectKey[] {
    const each = track < PARTS ? 1 : OBJECTS_OF_A_SEGMENT;
    const surplus = this.#objects.countOf(track) - segments * each;
    if (surplus <= 0) return [];
    // This runs in each tick. Usually the first of the newer objects needs the same init section as
    // the others, so the search for it ends at once.
    const isNeeded = (init: ObjectKey) =>
      this.#objects.some(track, surplus, ({ descriptor }) => sameKey(initOf(descriptor), init));
    return this.#objects
      .ofTrack(track, surplus)
      .map(([key]) => key)
      .filter((key) => key.kind !== "init" || !isNeeded(key))
      .filter((key) => this.forget(key));
  }

  /**
   * Removes a track. Returns the keys of all its objects, because a player may also wait for those
   * that have no chunk yet.
   */
  forgetTrack(track: number): ObjectKey[] {
    return this.ofTrack(track).map(({ key }) => {
      this.forget(key);
      return key;
    });
  }

  /** Removes an object, and returns whether it had chunks. */
  forget(key: ObjectKey): boolean {
    this.#wanted.delete(key);
    const object = this.#objects.get(key);
    if (!object) return false;
    this.#objects.delete(key);
    this.bytes -= object.bytes;
    return object.holdsAny;
  }
}
