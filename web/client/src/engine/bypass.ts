/** Decides when a track is in bypass, as `peer/core/src/engine/bypass.rs` describes. */
import { behind } from "../media/object.js";
import type { RelayEngine } from "./relay_engine.js";
import { startAt } from "./statements.js";
import type { Track } from "./track.js";

export function tendBypass(e: RelayEngine, track: Track): void {
  if (track.resumesAt !== undefined && e.now >= track.resumesAt) resume(e, track);
  const late = track.due !== undefined && e.now >= track.due + track.grace;
  // If the player gets the segments in parts, nobody plays them whole.
  const known = track.header && track.index !== undefined && !e.partsOf(track.index);
  const never = track.rhythm.due === undefined && e.now >= track.since + track.grace * 2;
  if (!track.bypass && known && (late || never)) setBypass(e, track, true);
  if (track.bypass && track.playout.latency(e.now) < track.margin) track.playout.stop();
}

export function setBypass(e: RelayEngine, track: Track, active: boolean): void {
  track.bypass = active;
  e.publish({ type: "bypass", track: track.name, active });
}

function resume(e: RelayEngine, track: Track): void {
  track.resumesAt = undefined;
  setBypass(e, track, false);
  // A player has fetched the newest segment already, and the parents first have to catch up.
  if (track.newest) startAt(e, track, e.hasPlayer ? behind(track.newest) : track.newest);
  for (const { subscribed } of track.stripes) if (subscribed) subscribed.since = e.now;
}
