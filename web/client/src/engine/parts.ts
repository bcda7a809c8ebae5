/**
 * Takes whole segments from the parts that this peer holds, so that the CDN need not deliver both.
 *
 * The rules are those of `peer/core/src/engine/parts.rs`, which explains them.
 */
import { PARTS_TIMEOUT } from "../constants/core/engine/parts.js";
import { CHUNK_SIZE } from "../constants/media/limits.js";
import { PARTS } from "../constants/model/ids.js";
import type { ObjectKey } from "../media/object.js";
import { chunkFault, chunkLength } from "../media/statement.js";
import { accept } from "./receive.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import type { Track } from "./track.js";

/** Returns the objects on the track of parts that contain an object's bytes, as far as known. */
function piecesOf(e: RelayEngine, key: ObjectKey): RingObject[] {
  const kind = key.kind === "init" ? "init" : "part";
  const pieceOf = (part: number) => e.ring.get({ ...key, track: key.track + PARTS, kind, part });
  const pieces: RingObject[] = [];
  if (e.partsOf(key.track)?.differs) return pieces;
  for (let piece = pieceOf(0); piece; piece = pieceOf(pieces.length)) pieces.push(piece);
  return pieces;
}

/** Whether this peer receives an object in parts, as far as these are known. */
export function comesInParts(e: RelayEngine, key: ObjectKey): boolean {
  const pieces = piecesOf(e, key);
  return pieces.length > 0 && pieces.every((piece) => piece.isTaken);
}

/** Takes the missing chunks of an object from its parts, unless a peer is to send them. */
export function takeFromParts(e: RelayEngine, track: Track, object: RingObject): void {
  const { key, descriptor } = object;
  const parts = e.partsOf(key.track);
  if (!parts) return;
  const pieces = piecesOf(e, key);
  for (const index of object.missingChunks().filter((it) => !track.sender(object, it))) {
    const bytes = assemble(pieces, index * CHUNK_SIZE, chunkLength(descriptor, index) ?? 0);
    if (!bytes) continue;
    // If the origin's segments have other bytes than their parts, no peer is to blame.
    parts.differs = chunkFault(descriptor, index, bytes) !== undefined;
    if (parts.differs) return;
    accept(e, track, object, index, bytes);
  }
}

/** Whether a root waits for parts before it takes the rest of an object from elsewhere. */
export const awaitsParts = (e: RelayEngine, track: Track, { key, arrived }: RingObject): boolean =>
  e.now < arrived + PARTS_TIMEOUT && track.stripes.some((it) => it.isRoot) && comesInParts(e, key);

/** Returns a range of the bytes in the pieces, or undefined if some of them are missing. */
function assemble(
  pieces: readonly RingObject[],
  from: number,
  length: number,
): Uint8Array | undefined {
  const bytes = new Uint8Array(length);
  /** The position of a piece's chunk in the range. It is negative before the range. */
  let at = -from;
  for (const piece of pieces)
    for (let index = 0; index < piece.chunkCount && at < length; index++) {
      const end = at + (chunkLength(piece.descriptor, index) ?? 0);
      if (end > 0) {
        const held = piece.chunk(index);
        if (!held) return undefined;
        bytes.set(held.subarray(Math.max(0, -at), length - at), Math.max(0, at));
      }
      at = end;
    }
  return at < length ? undefined : bytes;
}
