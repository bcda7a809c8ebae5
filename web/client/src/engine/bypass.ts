/**
 * Decides when a track is in bypass: if statements are late by one target duration, the player
 * reads the track from the CDN by itself, without verification.
 *
 * The engine only publishes when a bypass begins and ends. It does not read the media itself, and
 * nothing that the player reads is relayed.
 */
import { behind, type ObjectKey } from "../media/object.js";
import { moveOn } from "./reflex.js";
import type { RelayEngine } from "./relay_engine.js";
import { startAt } from "./statements.js";
import type { Track } from "./track.js";

export function tendBypass(e: RelayEngine, track: Track): void {
  if (track.resumesAt !== undefined && e.now >= track.resumesAt) resume(e, track);
  const late = track.due !== undefined && e.now >= track.due + track.grace;
  // If the player gets the segments in parts, nobody plays them whole.
  const known = track.header && track.index !== undefined && !e.partsOf(track.index);
  const assignedAt = Math.max(...track.stripes.map((stripe) => stripe.assignedAt));
  const never = track.rhythm.due === undefined && e.now >= assignedAt + track.grace * 2;
  if (!track.bypass && known && (late || never)) setBypass(e, track, true);
}

function setBypass(e: RelayEngine, track: Track, active: boolean): void {
  track.bypass = active;
  if (active) track.playout.leave(e.now);
  e.publish({ type: "bypass", track: track.name, active });
}

/**
 * Prepares the end of a bypass when a descriptor arrives that is newer than all others.
 *
 * After a gap, the signer first signs the segments that it missed, faster than they play. The
 * player has already read most of them, and requests the others itself. The bypass therefore ends
 * when no newer descriptor has arrived for half a segment's duration.
 */
export function endBypass(e: RelayEngine, track: Track, newest: ObjectKey, duration: number): void {
  if (!track.bypass) return;
  track.resumesAt = e.now + duration / 2;
  track.start = behind(newest);
}

function resume(e: RelayEngine, track: Track): void {
  track.resumesAt = undefined;
  setBypass(e, track, false);
  if (track.newest) startAt(e, track, track.newest);
  moveOn(e, track);
}
