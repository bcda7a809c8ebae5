/** Selects which byte ranges of a signed object to read from the CDN, and checks the CDN lease. */
import { CHUNK_SIZE } from "../media/limits.js";
import { behind, compareKeys, type ObjectKey } from "../media/object.js";
import { chunkLength } from "../media/statement.js";
import { cancelFetch, canFetch, fetchChunks } from "./fetching.js";
import { send } from "./links.js";
import { subscribeAnew } from "./reflex.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import { yieldsToRoots } from "./schedule.js";
import type { Track } from "./track.js";

/** The lease does not block requests while the buffer is below this many target durations. */
const LOW_BUFFER = 1.5;

/** Requests so many of each stripe's last missing chunks of an object from the CDN. */
export function takeFromCdn(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  counts: readonly number[],
): void {
  const { key } = object;
  let runs = object.unreadRuns((stripe) => counts[stripe] ?? 0);
  // The CDN ignores ranges and sends the whole object each time, so one request is enough.
  if (e.ignoresRanges) runs = runs.slice(0, object.isBeingRead ? 0 : 1);
  for (const [first, count] of runs) {
    if (yieldsToRoots(e, track, object, first)) continue;
    const beyond = beyondAssignment(e, track, key, first, count);
    if (!canFetch(e, key.track) || !mayTake(e, track, beyond)) return;
    fetchChunks(e, key, first, count);
    if (e.ignoresRanges) withdraw(e, track, object);
    else withdraw(e, track, object, first, count);
  }
}

/** Tells the peers that would send a run of chunks to omit it, unless the CDN has failed before. */
export function withdraw(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  first = 0,
  count = object.chunkCount,
): void {
  if (object.failedFetches > 0) return;
  const peers = new Set<string>();
  for (let chunk = first; chunk < first + count; chunk++) {
    const number = object.stripeOf(chunk);
    const share = object.share(number);
    share.withdrawn = Math.min(share.withdrawn, chunk);
    if (share.asked) peers.add(share.asked.peer);
    for (const peer of track.stripe(number).subscribed.keys()) peers.add(peer);
  }
  for (const peer of [...peers].sort())
    send(e, peer, { type: "cancel", object: object.key, first, count });
}

/** Tells the parents to omit what follows an object that needs the whole line, if there is one. */
export function holdParents(e: RelayEngine, track: Track, pressed: ObjectKey | undefined): void {
  if (!pressed || !track.newest) {
    renewSubscriptions(e, track);
    return;
  }
  const told = track.heldUpTo ?? pressed;
  track.heldUpTo = behind(track.newest);
  const later = [...e.ring.wantedOf(pressed.track), track.heldUpTo].filter(
    (key) => compareKeys(key, told) > 0,
  );
  const parents = new Set(track.stripes.flatMap(({ subscribed }) => [...subscribed.keys()]));
  for (const parent of [...parents].sort())
    for (const object of later) send(e, parent, { type: "cancel", object, first: 0, count: 0 });
}

/** Cancels the requests for an object, and leaves their chunks to the parents again. */
export function stopReading(e: RelayEngine, key: ObjectKey): void {
  for (const id of e.ring.get(key)?.takeReadings() ?? []) cancelFetch(e, id);
  returnToParents(e, key);
}

/** Lets the parents send the chunks of an object that they were told to omit. */
export function returnToParents(e: RelayEngine, key: ObjectKey): void {
  const [track, object] = [e.trackOf(key.track), e.ring.get(key)];
  if (!track || object?.status !== "wanted") return;
  for (const [number, stripe] of track.stripes.entries()) {
    object.share(number).withdrawn = Infinity;
    stripe.needsRenewal ||= object.unread(number).length > 0;
  }
}

/** Subscribes again where chunks have returned to the parents, once for all objects. */
function renewSubscriptions(e: RelayEngine, track: Track): void {
  const wasHeld = track.heldUpTo !== undefined;
  track.heldUpTo = undefined;
  for (const [number, stripe] of track.stripes.entries()) {
    if (!(stripe.needsRenewal || wasHeld) || track.index === undefined) continue;
    stripe.needsRenewal = false;
    for (const parent of [...stripe.subscribed.keys()].sort())
      subscribeAnew(e, track, track.index, number, parent);
  }
}

/** Returns how many bytes of a run belong to stripes that are not assigned to the CDN. */
function beyondAssignment(
  e: RelayEngine,
  track: Track,
  key: ObjectKey,
  first: number,
  count: number,
): number {
  const object = e.ring.get(key);
  if (!object) return 0;
  let bytes = 0;
  for (let chunk = first; chunk < first + count; chunk++)
    if (track.stripe(track.stripeOf(chunk)).assigned.source !== "cdn")
      bytes += chunkLength(object.descriptor, chunk) ?? CHUNK_SIZE;
  return bytes;
}

/** Whether the lease allows the request, or the buffer is too low to wait for the lease. */
function mayTake(e: RelayEngine, track: Track, bytes: number): boolean {
  if (bytes === 0) return true;
  const low = track.playout.buffer(e.now) < track.target * LOW_BUFFER;
  if (e.lease.tryTake(bytes, e.now)) return true;
  if (low) e.counters.cdnOverrunBytes += bytes;
  return low;
}
