/**
 * Follows the player, as `peer/core/src/engine/player.rs` describes.
 *
 * While the player keeps fetching by itself, as it does to prove its bytes, the children get its downloads and the
 * engine adds none. The native viewer does that in its proxy, in `peer/proxy/src/copies.rs`.
 */
import { MAX_FAILURES, UNLISTED_AFTER } from "../constants/core/engine/player.js";
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { initOf } from "../media/statement.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import { reclaim } from "./schedule.js";
import { isNeeded } from "./scheduler/cdn.js";
import { interest, timeLeft } from "./situation.js";
import { begin } from "./statements.js";
import type { Track } from "./track.js";

export function onPlayerWants(e: RelayEngine, key: ObjectKey, within = Infinity): void {
  const track = e.trackOf(key.track);
  if (!track) return;
  const object = e.ring.get(key);
  if (object) {
    // After a jump back, the neighbours have a segment's duration.
    let allowed = within < Infinity || track.isWanted(key) ? within : track.target;
    if (track.shift) {
      track.shift.buffer = allowed;
      object.wantedAt = e.now;
      // Its buffer grows only while segments arrive faster than they play.
      allowed = Math.min(allowed, allowed / 4 + track.target / 2, track.target * 2);
    }
    object.isAskedFor = true;
    object.neededAt = e.now + allowed;
  }
  followPlayer(e, track, key, within, true);
  const init = !e.hasPlayer && object && initOf(object.descriptor);
  for (const one of [init && e.ring.get(init), object, ...startWithPlayer(e, track, key)])
    if (one) begin(e, track, one.key);
}

export function onPlayerFetches(e: RelayEngine, key: ObjectKey): void {
  const track = e.trackOf(key.track);
  if (!track) return;
  const object = e.ring.get(key);
  const isNewest = sameKey(track.newest, key) && !object?.descriptor.isUnread;
  // A single request may only have been late. Children cannot wait for a player that is behind, or for parts.
  if (isNewest && !track.isServed && !track.isInParts)
    track.playerFetchesUntil = e.now + track.target * 2;
  followPlayer(e, track, key, Infinity, false);
  if (object?.status !== "wanted" || track.forwards) return;
  reclaim(e, track, object);
  e.ring.release(object, "absent");
  e.publish({ type: "lost", object: key });
}

function followPlayer(
  e: RelayEngine,
  track: Track,
  key: ObjectKey,
  within: number,
  isServed: boolean,
): void {
  e.dirty = true;
  const position = e.ring.get(key)?.position;
  if (position === undefined || !isPlayed(key)) return;
  const goesOn = track.asked && key.sequence <= track.asked.sequence + 1n;
  track.asked = key;
  track.isServed = isServed;
  if (within < Infinity)
    track.playout.follow(position - Math.max(0, within), track.holdBack, e.now);
  // Without a time, only a jump shows that the player has moved forward.
  else track.playout.follow(position, goesOn ? Infinity : track.holdBack, e.now);
}

/** Moves the start of a new peer back to a recent segment. Returns the segments that this adds. */
function startWithPlayer(e: RelayEngine, track: Track, key: ObjectKey): RingObject[] {
  const { start, newest } = track;
  if (!isPlayed(key) || track.treeFlowed || !start || !newest || track.isWanted(key)) return [];
  if (compareKeys(key, e.ring.firstListed({ ...newest, part: 0 })) < 0) return [];
  track.start = key;
  return e.ring
    .ofTrack(key.track)
    .filter((it) => isPlayed(it.key) && track.isWanted(it.key) && compareKeys(it.key, start) < 0);
}

/** Gives up an unlisted object that nobody delivers, or an overdue one that the player has skipped. */
export function dropIfHopeless(e: RelayEngine, track: Track, object: RingObject): void {
  const { key, failedFetches } = object;
  if (e.now <= object.wantedAt + track.holdBack) return;
  const isOld = e.now >= object.arrived + track.target * UNLISTED_AFTER;
  const isGone =
    (failedFetches >= MAX_FAILURES || (isOld && isPlayed(key))) &&
    ![...e.fetches.values()].some((it) => sameKey(it.object, key)) &&
    !(track.isListed(key) ?? !isOld) &&
    timeLeft(e, track, key) === 0;
  const isPassed = compareKeys(track.asked ?? key, key) > 0 && failedFetches < MAX_FAILURES;
  const isSkipped = isPassed && isPlayed(key) && !object.isAskedFor;
  const needed = isNeeded(interest(e, track, key)) || e.isShifted;
  // A child that arrives later must not make a root fetch all that its player has left out.
  if (isGone || isSkipped || (!needed && (isOld || track.isRoot))) {
    e.counters.objectsMissed += Number(needed);
    giveUp(e, track, object, isPassed || !needed ? "absent" : "lost");
  }
}

/** Stops receiving an object. An absent one can be requested again. */
export function giveUp(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  status: "absent" | "lost",
): void {
  reclaim(e, track, object);
  e.ring.release(object, status);
  e.dirty = true;
  e.publish({ type: status === "lost" ? "lost" : "evicted", object: object.key });
}

/** Lets the playhead advance as far as the first object that it lacks and the player has not skipped. */
export function play(e: RelayEngine, track: Track): void {
  const at = track.playout.position(e.now) ?? -Infinity;
  const missing = e.ring
    .wantedOf(track.index)
    .filter((key) => isPlayed(key) && isNeeded(interest(e, track, key)))
    .map((key) => e.ring.get(key))
    .filter((it) => it && (it.isAskedFor || compareKeys(track.asked ?? it.key, it.key) <= 0))
    .find((it) => it && it.position + it.descriptor.durationMs > at);
  track.playout.advance(missing?.position ?? track.playout.end, e.now);
}

/** Returns how long it takes until this peer's player, or that of a child, reaches an object. */
export function timeTo(e: RelayEngine, track: Track, key: ObjectKey): number | undefined {
  const { playout, start = key } = track;
  const at = playout.position(e.now);
  if (at === undefined) return undefined;
  // An init section is needed with the first segment after the start.
  const next = e.ring.atOrAfter(isPlayed(key) || track.isWanted(key) ? key : start);
  return Math.max(0, (next?.position ?? playout.end) - at - track.lead);
}
