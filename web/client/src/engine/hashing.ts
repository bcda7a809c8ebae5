/**
 * Lets the shell hash chunks. The browser's SHA-256 is several times faster than ours, but answers later.
 *
 * Invariant: a chunk is not stored until its hash has been compared. Until then, nobody is asked for it again.
 */
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";

export class Hashing {
  /** The hashes that the shell has computed. Any other chunk is hashed when it is verified. */
  readonly known = new WeakMap<Uint8Array, Uint8Array>();
  /** What to do with each chunk that the shell is hashing. */
  readonly waiting = new Map<Uint8Array, () => void>();
}

/** Goes on once a chunk's hash is known. Much may have changed by then, so `next` must look things up again. */
export function whenHashed(
  e: RelayEngine,
  object: RingObject | undefined,
  index: number,
  bytes: Uint8Array,
  next: () => void,
): void {
  if (!e.config.hashesAside) {
    next();
    return;
  }
  object?.hashing.add(index);
  e.hashing.waiting.set(bytes, () => {
    object?.hashing.delete(index);
    next();
  });
  e.commands.push({ type: "hash", bytes });
}

export function onHashed(e: RelayEngine, bytes: Uint8Array, hash: Uint8Array | undefined): void {
  const { known, waiting } = e.hashing;
  const next = waiting.get(bytes);
  waiting.delete(bytes);
  if (hash) known.set(bytes, hash);
  next?.();
}
