/**
 * A map of objects, ordered by key. It is a sorted array with binary search, because it has a few
 * thousand entries at most.
 */
import { compareKeys, type ObjectKey } from "../media/object.js";

export class KeyMap<V> {
  readonly #keys: ObjectKey[] = [];
  readonly #values: V[] = [];

  get size(): number {
    return this.#keys.length;
  }

  /** Returns the index of the first key that is not less than the given one. */
  #place(key: ObjectKey): number {
    let [low, high] = [0, this.#keys.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const at = this.#keys[middle];
      if (at && compareKeys(at, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  get(key: ObjectKey): V | undefined {
    const place = this.#place(key);
    const found = this.#keys[place];
    return found && compareKeys(found, key) === 0 ? this.#values[place] : undefined;
  }

  set(key: ObjectKey, value: V): void {
    const place = this.#place(key);
    const found = this.#keys[place];
    const known = found !== undefined && compareKeys(found, key) === 0 ? 1 : 0;
    this.#keys.splice(place, known, key);
    this.#values.splice(place, known, value);
  }

  delete(key: ObjectKey): boolean {
    const place = this.#place(key);
    const found = this.#keys[place];
    if (!found || compareKeys(found, key) !== 0) return false;
    this.#keys.splice(place, 1);
    this.#values.splice(place, 1);
    return true;
  }

  /** Returns the first entry whose key is not less than the given one. */
  atOrAfter(key: ObjectKey): [ObjectKey, V] | undefined {
    return this.#at(this.#place(key));
  }

  /** Returns the first entry whose key is greater than the given one. */
  after(key: ObjectKey): [ObjectKey, V] | undefined {
    const place = this.#place(key);
    const found = this.#keys[place];
    return this.#at(found && compareKeys(found, key) === 0 ? place + 1 : place);
  }

  #at(place: number): [ObjectKey, V] | undefined {
    const [key, value] = [this.#keys[place], this.#values[place]];
    return key && value !== undefined ? [key, value] : undefined;
  }

  /** Returns the index of the first entry of a track, or of a later one if it has none. */
  #start(track: number): number {
    return this.#place({ track, epoch: 0, kind: "init", sequence: 0n, part: 0 });
  }

  /** Returns the number of a track's entries. */
  countOf(track: number): number {
    return this.#start(track + 1) - this.#start(track);
  }

  /** Returns a copy of a track's entries, in order, or only of the first ones. */
  ofTrack(track: number, most = Infinity): [ObjectKey, V][] {
    const entries: [ObjectKey, V][] = [];
    let place = this.#start(track);
    for (; entries.length < most && this.#keys[place]?.track === track; place++) {
      const entry = this.#at(place);
      if (entry) entries.push(entry);
    }
    return entries;
  }

  /** Whether any of a track's values passes a test. The first ones are not tested. */
  some(track: number, skipped: number, passes: (value: V) => boolean): boolean {
    for (let place = this.#start(track) + skipped; this.#keys[place]?.track === track; place++) {
      const value = this.#values[place];
      if (value !== undefined && passes(value)) return true;
    }
    return false;
  }

  entries(): [ObjectKey, V][] {
    return this.#keys.flatMap((_, place) => {
      const entry = this.#at(place);
      return entry ? [entry] : [];
    });
  }
}
