/** The keys of objects, and the order in which objects are sent. */
import { CHUNK_SIZE, PART_CHUNK_SIZE } from "../constants/media/limits.js";
import { PARTS } from "../constants/model/ids.js";

/**
 * The kinds in the order in which they are sent: an init section comes before the parts and
 * segments with the same sequence number.
 */
export type ObjectKind = "init" | "part" | "segment";

const RANK: Record<ObjectKind, number> = { init: 0, part: 1, segment: 2 };

/** Identifies an object within a channel. */
export interface ObjectKey {
  readonly track: number;
  readonly epoch: number;
  readonly kind: ObjectKind;
  readonly sequence: bigint;
  readonly part: number;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** Orders objects by track, epoch, sequence, kind and part. */
export function compareKeys(a: ObjectKey, b: ObjectKey): number {
  if (a.track !== b.track) return a.track - b.track;
  if (a.epoch !== b.epoch) return a.epoch - b.epoch;
  if (a.sequence !== b.sequence) return a.sequence < b.sequence ? -1 : 1;
  if (a.kind !== b.kind) return RANK[a.kind] - RANK[b.kind];
  return a.part - b.part;
}

export function sameKey(a: ObjectKey | undefined, b: ObjectKey | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && compareKeys(a, b) === 0);
}

export function segmentKey(track: number, epoch: number, sequence: bigint): ObjectKey {
  return { track, epoch, kind: "segment", sequence, part: 0 };
}

/** Whether a track index belongs to a track of parts. */
export function isInParts(track: number): boolean {
  return track >= PARTS;
}

/** Whether its track plays an object of this kind: parts on a track of parts, else segments. */
export function isPlayed({ track, kind }: ObjectKey): boolean {
  return kind === (isInParts(track) ? "part" : "segment");
}

/** Returns the first key after this one that the next object to play can have. */
export function behind(key: ObjectKey): ObjectKey {
  if (key.kind === "part") return { ...key, part: key.part + 1 };
  return segmentKey(key.track, key.epoch, key.sequence + 1n);
}

export function chunkSize(kind: ObjectKind): number {
  return kind === "part" ? PART_CHUNK_SIZE : CHUNK_SIZE;
}

export function initKey(track: number, epoch: number, sequence: bigint): ObjectKey {
  return { track, epoch, kind: "init", sequence, part: 0 };
}

/** Returns a text that identifies an object, for use as a map key and for display. */
export function keyText(key: ObjectKey): string {
  return `${key.track}/${key.epoch}/${key.kind}/${key.sequence}/${key.part}`;
}
