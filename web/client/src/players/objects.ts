/** Relates a player's responses to the objects in the tree. */
import { chunkSize, isInParts, type ByteRange, type ObjectKind } from "../media/object.js";
import { hashOf, type Descriptor } from "../media/statement.js";

/** Larger responses, in bytes, are not compared with parts. */
const LARGEST_PART = 2_000_000;

/** Returns a test for objects with these bytes. All bytes are read before the first `await`. */
export async function equalTo(body: ArrayBuffer): Promise<(object: Descriptor) => boolean> {
  const length = body.byteLength;
  const [segment, part] = await Promise.all([
    hashes(body, "segment"),
    length > LARGEST_PART ? [] : hashes(body, "part"),
  ]);
  return ({ key, chunkHashes, length: signed }) => {
    const own = key.kind === "part" ? part : segment;
    const isAsLong = length > 0 && signed === length;
    return isAsLong && chunkHashes.every((byte, at) => byte === own[at >> 5]?.[at % 32]);
  };
}

function hashes(body: ArrayBuffer, kind: ObjectKind): Promise<Uint8Array[]> {
  const bytes = new Uint8Array(body);
  const size = chunkSize(kind);
  const all = Array.from({ length: Math.ceil(bytes.length / size) }, async (_, index) => {
    const chunk = bytes.subarray(index * size, (index + 1) * size);
    // Pages without TLS have no WebCrypto.
    if (!("subtle" in crypto)) return hashOf(chunk);
    return new Uint8Array(await crypto.subtle.digest("SHA-256", chunk));
  });
  return Promise.all(all);
}

/** The objects that make up a response, as far as they are signed. */
export interface Pieces {
  readonly known: readonly Descriptor[];
  readonly areAll: boolean;
}

/** Returns the objects for a request. A segment in parts consists of them, and may still grow. */
export function piecesOf(
  found: Descriptor,
  range: ByteRange | undefined,
  track: readonly Descriptor[],
): Pieces {
  const { epoch, sequence, kind } = found.key;
  const isWholeFile = kind === "segment" || (found.byteRange !== undefined && !range);
  if (!isInParts(found.key.track) || !isWholeFile) return { known: [found], areAll: true };
  const all = track.filter(({ key }) => key.epoch === epoch && key.sequence === sequence);
  const parts = all.filter(({ key }) => key.kind === "part");
  const known = parts.filter(({ key }, index) => key.part === index);
  const durations = known.map(({ durationMs }) => durationMs);
  // Together, the parts must be as long as their segment, within half a part.
  const total = durations.reduce((sum, ms) => sum + ms, Math.max(0, ...durations) / 2);
  const whole = all.find(({ key }) => key.kind === "segment")?.durationMs ?? Infinity;
  return { known, areAll: known.length === parts.length && total >= whole };
}
