/**
 * Runs the scheduler for each missing object, earliest deadline first, and executes its plans. No other
 * module asks a peer or the CDN for a signed object.
 */
import { MAX_OBJECTS } from "../constants/core/engine/schedule.js";
import { MAX_RANGES } from "../constants/core/frame.js";
import { compareKeys, isInParts, sameKey } from "../media/object.js";
import { chunkLength } from "../media/statement.js";
import { activeReads, cancelFetch, canFetch, fetchChunks } from "./fetching.js";
import { type ChunkRun } from "./frame.js";
import { send } from "./links.js";
import { seek } from "./offers.js";
import { awaitsParts, takeFromParts } from "./parts.js";
import { dropIfHopeless, giveUp } from "./player.js";
import type { RelayEngine } from "./relay_engine.js";
import { chunksOf, OPEN, runs, type Claim, type RingObject } from "./ring_object.js";
import { append, plan, type Plan } from "./scheduler/index.js";
import * as limits from "./scheduler/limits.js";
import { Queues } from "./scheduler/queues.js";
import { missingChunk, situation, timeLeft, transferTime } from "./situation.js";
import type { Track } from "./track.js";
import { inOrder } from "./types.js";

/** Returns the time that the most urgent object has to spare. */
export function scheduleChunks(e: RelayEngine): number {
  const wanted = e.tracks.flatMap((track) => {
    track.isPressed = false;
    const keys = e.ring.wantedOf(track.index).slice(0, MAX_OBJECTS);
    return keys.map((key) => ({ left: timeLeft(e, track, key), key, track }));
  });
  wanted.sort((a, b) => a.left - b.left || compareKeys(a.key, b.key));
  const queues = new Queues();
  for (const { left, key, track } of wanted) {
    const object = e.ring.get(key);
    if (!object) continue;
    dropIfHopeless(e, track, object);
    if (track.isPressed) {
      reclaim(e, track, object);
    } else {
      scheduleObject(e, track, object, left, queues);
      track.isPressed = needsWholeDownlink(e, object, left);
    }
  }
  for (const [peer, { pace }] of e.links) pace.setOwing(queues.length(peer) > 0, e.now);
  const isUrgent = e.mesh.cdn !== "open";
  return Math.min(...wanted.map(({ left, track }) => (isUrgent || track.isInParts ? 0 : left)));
}

function scheduleObject(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  left: number,
  queues: Queues,
): void {
  takeFromParts(e, track, object);
  if (object.status !== "wanted" || awaitsParts(e, track, object)) return;
  const missing = object
    .missingChunks()
    .filter((index) => !object.hashing.has(index))
    .map((index) => missingChunk(e, track, object, index));
  const planned = plan(situation(e, track, object, left), missing, queues);
  if (planned.leavesToPlayer) {
    giveUp(e, track, object, "lost");
    return;
  }
  if (planned.seeks) seek(e, track, object);
  for (const [peer, chunks] of inOrder(planned.peers)) request(e, track, object, peer, chunks);
  if (planned.cdn.size > 0) takeFromCdn(e, track, object, planned);
}

/** Requests chunks from a peer. A REQUEST replaces the previous one, so it repeats what is still open. */
function request(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  peer: string,
  chunks: readonly number[],
): void {
  reclaim(e, track, object, peer, chunks);
  const ranges = runs(object.claimed(peer)).slice(0, MAX_RANGES);
  e.counters.repairRequests += 1;
  send(e, peer, { type: "request", object: object.key, ranges });
}

/** Gives missing chunks another source, or none, and cancels them at their previous ones. */
export function reclaim(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  claim: Claim = OPEN,
  chunks: readonly number[] = object.missingChunks(),
): void {
  const senders = new Map<string, number[]>();
  const fetches = new Set<number>();
  for (const chunk of chunks) {
    if (object.chunk(chunk)) continue;
    const peer = track.sender(object, chunk);
    if (peer !== undefined) append(senders, peer, chunk);
    fetches.add(object.fetchOf(chunk));
    object.claims[chunk] = claim;
  }
  for (const id of fetches) if (object.claimed(id).length === 0) cancelFetch(e, id);
  for (const [peer, owed] of inOrder(senders))
    for (const run of runs(owed)) send(e, peer, { type: "cancel", object: object.key, ...run });
}

/** Requests chunks from the CDN, as far as the lease allows. */
function takeFromCdn(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  { cdn, takesOnlyOne }: Plan,
): void {
  let chunks = [...cdn.keys()].sort((a, b) => a - b);
  if (takesOnlyOne)
    chunks = chunks.splice(Number(e.random() >> 56n) % chunks.length, e.fetches.size === 0 ? 1 : 0);
  for (const run of runs(chunks)) {
    if (
      object.fetchOf(run.first) ||
      !canFetch(e, object.key.track) ||
      !mayTake(e, track, object, run)
    )
      return;
    fetchChunks(e, track, object, run, cdn.get(run.first));
  }
}

/** Whether the lease covers a run of chunks, or the buffer is so low that it does not matter. */
function mayTake(e: RelayEngine, track: Track, object: RingObject, run: ChunkRun): boolean {
  const bytes = chunksOf(run)
    .filter((chunk) => track.stripeOf(chunk).assigned.parent !== undefined)
    .reduce((sum, chunk) => sum + (chunkLength(object.descriptor, chunk) ?? 0), 0);
  if (bytes === 0 || e.lease.tryTake(bytes, e.now)) return true;
  const isLow = limits.mayExceedLease(track.playout.buffer(e.now), track.target);
  if (isLow) e.counters.cdnOverrunBytes += bytes;
  return isLow;
}

function needsWholeDownlink(e: RelayEngine, object: RingObject, left: number): boolean {
  const { key, descriptor } = object;
  if (isInParts(key.track) || !activeReads(e).some((read) => sameKey(read, key))) return false;
  const download = {
    duration: descriptor.durationMs,
    left,
    whole: e.cdnSpeed.transferTime(descriptor, e.now),
    rest: transferTime(e, object),
  };
  return limits.needsWholeDownlink(download, e.mesh.cdn);
}
