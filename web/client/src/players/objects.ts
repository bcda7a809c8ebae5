/** Compares what a player has read with the objects in the tree. */
import { CHUNK_SIZE } from "../media/limits.js";
import { hashOf, type Descriptor } from "../media/statement.js";

/** The length of data from the CDN, and the hashes of its chunks one after the other. */
export interface Digest {
  readonly length: number;
  readonly chunkHashes: Uint8Array;
}

/** Returns the digest of a fragment. All bytes are read before the first `await`. */
export async function digestOf(body: ArrayBuffer): Promise<Digest> {
  const hashes: Promise<ArrayBuffer | Uint8Array>[] = [];
  for (let at = 0; at < body.byteLength; at += CHUNK_SIZE) {
    const chunk = new Uint8Array(body, at, Math.min(CHUNK_SIZE, body.byteLength - at));
    // Pages without TLS have no WebCrypto.
    const digest = "subtle" in crypto && crypto.subtle.digest("SHA-256", chunk);
    hashes.push(digest || Promise.resolve(hashOf(chunk)));
  }
  const length = body.byteLength;
  const chunkHashes = new Uint8Array(hashes.length * 32);
  for (const [index, hash] of (await Promise.all(hashes)).entries())
    chunkHashes.set(new Uint8Array(hash), index * 32);
  return { length, chunkHashes };
}

export const hasBytes = (object: Descriptor, { length, chunkHashes }: Digest): boolean =>
  object.length === length &&
  object.chunkHashes.every((byte, index) => byte === chunkHashes[index]);

/** Whether these are all parts of a segment: together they must be as long, within half a part. */
export function areAllParts(parts: readonly Descriptor[], segment: Descriptor): boolean {
  const follow = parts.every(({ key }, index) => key.part === index);
  const total = parts.reduce((sum, { durationMs }) => sum + durationMs, 0);
  const longest = Math.max(0, ...parts.map(({ durationMs }) => durationMs));
  return follow && parts.length > 0 && total + longest / 2 >= segment.durationMs;
}
