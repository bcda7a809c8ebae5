/** Reports the state of sources to the orchestrator. */
import { LATE_OBJECTS, USUAL_OVER } from "../constants/core/engine/reports.js";
import { REPLANNING } from "../constants/core/timing.js";
import { isPlayed } from "../media/object.js";
import { isAlive, isOpening, reportLink } from "./links.js";
import type { RelayEngine } from "./relay_engine.js";
import { OPEN, PUSHED, type RingObject } from "./ring_object.js";
import type { Stripe } from "./stripe.js";
import type { Track } from "./track.js";
import { sameSource, type Source, type SourceState } from "./types.js";

/** Returns a stripe's source, and its state unless it is too new to have one. */
export function sourceState(
  e: RelayEngine,
  track: Track,
  { isRoot, subscribed, assigned }: Stripe,
): { source: Source; state: SourceState | undefined } {
  const peer = subscribed?.peer ?? assigned.parent ?? "";
  let source: Source = "cdn";
  let state: SourceState | undefined = "repairing";
  if (isRoot) {
    // A root whose player fetches by itself downloads nothing until it has a child.
    const isFed = track.hasFlowed || (e.hasPlayer && !track.isServed && track.start);
    state = isFed ? "flowing" : undefined;
  } else if (isAlive(e, peer) || isOpening(e, peer))
    [source, state] = [{ peer }, subscribed?.flowed ? "flowing" : undefined];
  return { source, state: track.bypass ? "bypass" : state };
}

export function reportSources(e: RelayEngine, track: Track): void {
  for (const [number, stripe] of track.stripes.entries()) {
    const { source, state } = sourceState(e, track, stripe);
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
 * Reports parents that keep being late. A parent is late with an object if the CDN had to help, if it
 * has never sent anything, or if it or the object was slow and it delivered less than half. A loaded device may
 * be the cause itself, unless the parent delivered nothing.
 */
export function judgeParents(e: RelayEngine, track: Track, object: RingObject): void {
  const { key, descriptor } = object;
  // No parent is to blame for a downlink that does not carry the stream.
  const isCarried = e.cdnSpeed.transferTime(descriptor, e.now) <= descriptor.durationMs;
  if (!isPlayed(key) || !isCarried || isPeak(e, object)) return;
  const [late, most] = [new Set<string>(), LATE_OBJECTS * (track.isInParts ? 4 : 1)];
  for (const stripe of track.stripes.slice(0, object.chunkCount)) {
    const { peer = "", since = Infinity } = stripe.subscribed ?? {};
    const claims = object.claims.filter((_, chunk) => track.stripeOf(chunk) === stripe);
    const pushed = claims.filter((claim) => claim === PUSHED).length;
    const { interval = 0, dataAt } = e.links.get(peer)?.pace ?? {};
    const isSlow = Math.max(e.now - object.wantedAt, (interval * claims.length) / 2) > track.target;
    const isExcused = e.overload.lag.isLoaded && pushed > 0;
    const isLate =
      !isExcused && ((isSlow && pushed * 2 < claims.length) || !dataAt || claims.includes(OPEN));
    // A new parent is still catching up.
    stripe.lateObjects =
      isLate && object.arrived >= since + track.target ? stripe.lateObjects + 1 : 0;
    if (stripe.lateObjects < most || e.now < stripe.lateReported + REPLANNING) continue;
    stripe.lateReported = e.now;
    late.add(peer);
  }
  for (const peer of [...late].sort())
    reportLink(e, peer, "late", "chunks were late and had to come from other sources");
}

/** Whether a segment is a fifth larger than usual. Uplinks are not planned for such peaks. */
function isPeak(e: RelayEngine, { key, descriptor }: RingObject): boolean {
  if (key.kind === "part") return false;
  const { bytes, ms } = newestRead(e, key.track, USUAL_OVER);
  return descriptor.length * ms * 5 > bytes * descriptor.durationMs * 6;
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
