/** Reports the state of sources to the orchestrator. */
import { isPlayed } from "../media/object.js";
import type { Provenance } from "./ring_object.js";
import { reportLink } from "./links.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import type { Track } from "./track.js";
import { peerOf, sameSource } from "./types.js";
import { REPLANNING } from "./timing.js";

/** A source is reported as late after this many objects in a row. */
const LATE_OBJECTS = 3;
/** The same limit for parts, which are shorter than segments. */
const LATE_PARTS = 12;
const USUAL_OVER = 30;

export function reportSources(e: RelayEngine, track: Track): void {
  for (const [number, stripe] of track.stripes.entries()) {
    const source = stripe.decision.active;
    const state = track.state(stripe);
    const known = stripe.reported;
    if (!state || (known && known.state === state && sameSource(known.source, source))) continue;
    stripe.reported = { source, state };
    e.commands.push({
      type: "report_source",
      track: track.name,
      stripe: number,
      source,
      state,
      generation: e.generation,
    });
  }
}

/**
 * Reports a source that is alive but too slow: for several objects in a row, some chunks
 * had to come from elsewhere.
 */
export function judgeSource(
  e: RelayEngine,
  track: Track,
  number: number,
  from: Provenance,
  arrived: number,
): void {
  const stripe = track.stripe(number);
  const peer = peerOf(stripe.decision.active);
  if (peer === undefined) return;
  const begun = stripe.subscribed.get(peer)?.resumed;
  const answersFor = begun !== undefined && arrived >= begun + track.target;
  const steady = stripe.decision.flowing && peerOf(stripe.assigned.source) === peer;
  const total = from.parentBytes + from.standbyBytes + from.cdnBytes;
  if (!steady || !answersFor || from.parentBytes === total) {
    stripe.lateObjects = 0;
    return;
  }
  stripe.lateObjects += 1;
  const quiet = stripe.lateReported === undefined || e.now >= stripe.lateReported + REPLANNING;
  const most = track.isInParts ? LATE_PARTS : LATE_OBJECTS;
  if (stripe.lateObjects >= most && quiet) {
    stripe.lateReported = e.now;
    reportLink(e, peer, "late", "chunks were late and had to come from other sources");
  }
}

/** Whether a segment is a fifth larger than usual. Uplinks are not planned for such peaks. */
export function isPeak(e: RelayEngine, segment: RingObject): boolean {
  return segment.descriptor.length * 5 > usualLength(e, segment) * 6;
}

/** Returns the length that a segment would have at the track's usual rate, or that of another object. */
export function usualLength(e: RelayEngine, object: RingObject): number {
  const { key, length, durationMs } = object.descriptor;
  if (key.kind === "part") return length;
  const { bytes, ms } = newestRead(e, key.track, USUAL_OVER);
  return ms > 0 ? Math.floor((bytes * durationMs) / ms) : length;
}

/** Returns the total length and duration of the newest objects that the signer has read. */
export function newestRead(
  e: RelayEngine,
  track: number,
  count: number,
): { bytes: number; ms: number } {
  const newest = e.ring
    .ofTrack(track)
    .filter(({ key, descriptor }) => isPlayed(key) && !descriptor.isUnread)
    .slice(-count);
  return {
    bytes: newest.reduce((sum, { descriptor }) => sum + descriptor.length, 0),
    ms: newest.reduce((sum, { descriptor }) => sum + descriptor.durationMs, 0),
  };
}
