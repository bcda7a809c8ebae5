/** Remembers which objects could not be read from the CDN, so that the player may try by itself. */
import { keyText, type ObjectKey } from "../media/object.js";

/** The most requests to remember, and the most objects that could not be read. */
const MAX_NOTED = 64;

export class FailedReads {
  /** The objects of the latest requests. */
  readonly #reading = new Map<number, string>();
  readonly #failed = new Set<string>();

  start(id: number, object: ObjectKey): void {
    this.#reading.set(id, keyText(object));
    dropOldest(this.#reading);
  }

  fail(id: number): void {
    const object = this.#reading.get(id);
    if (object !== undefined) this.#failed.add(object);
    dropOldest(this.#failed);
  }

  has(object: ObjectKey): boolean {
    return this.#failed.has(keyText(object));
  }
}

function dropOldest<K>(noted: Map<K, unknown> | Set<K>): void {
  for (const oldest of noted.keys()) if (noted.size > MAX_NOTED) noted.delete(oldest);
}
