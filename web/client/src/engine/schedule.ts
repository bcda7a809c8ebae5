/**
 * Runs the scheduler for each missing chunk, earliest deadline first, and sends the resulting
 * requests. Sources work through an object from its start, so a chunk changes its source from the end.
 */
import { MAX_OBJECTS } from "../constants/core/engine/schedule.js";
import { MAX_RANGES } from "../constants/core/frame.js";
import { compareKeys, isInParts, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { chunkLength } from "../media/statement.js";
import { Outlook, Queues, timeLeft, transferTime } from "./estimates.js";
import { activeReads, cancelFetch, canFetch, fetchChunks } from "./fetching.js";
import { type ChunkRun } from "./frame.js";
import { send } from "./links.js";
import { seek } from "./offers.js";
import { awaitsParts, takeFromParts } from "./parts.js";
import { dropIfHopeless, giveUp, isNeeded, leavesToPlayer } from "./player.js";
import type { RelayEngine } from "./relay_engine.js";
import { chunksOf, OPEN, runs, type Claim, type RingObject } from "./ring_object.js";
import { CDN, choose, type Reason } from "./scheduler.js";
import type { Track } from "./track.js";
import { inOrder } from "./types.js";

/** The chunks of an object that get another source. */
interface Changes {
  readonly peers: Map<string, number[]>;
  readonly cdn: Map<number, Reason>;
  /** Whether a chunk has no source that delivers as planned. */
  needsOffers: boolean;
}

export function scheduleChunks(e: RelayEngine): void {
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
      continue;
    }
    takeFromParts(e, track, object);
    if (object.status === "wanted" && !awaitsParts(e, track, object))
      scheduleObject(e, new Outlook(e, track, object, left, queues));
    track.isPressed = needsWholeDownlink(e, object, left);
  }
  for (const [peer, { pace }] of e.links) pace.setOwing(queues.chunks.has(peer), e.now);
}

function scheduleObject(e: RelayEngine, outlook: Outlook): void {
  const { track, object } = outlook;
  outlook.queues.transfer += transferTime(e, object);
  const needed = isNeeded(e, track, object.key);
  const { peers, cdn, needsOffers } = chooseSources(outlook, needed && e.now >= object.retryAt);
  if (cdn.size > 0 && leavesToPlayer(e, track, object)) {
    giveUp(e, track, object, "lost");
    return;
  }
  if (needsOffers && (track.isServed || needed)) seek(e, track, object);
  for (const [peer, chunks] of inOrder(peers)) {
    reclaim(e, track, object, peer, chunks);
    // A REQUEST replaces the previous one, so it repeats what is still open.
    const ranges = runs(object.claimed(peer)).slice(0, MAX_RANGES);
    e.counters.repairRequests += 1;
    send(e, peer, { type: "request", object: object.key, ranges });
  }
  if (cdn.size > 0 && takeTurn(e, track, object.key)) takeFromCdn(e, outlook, cdn);
}

function chooseSources(outlook: Outlook, mayFetch: boolean): Changes {
  const { object } = outlook;
  const chunks = object
    .missingChunks()
    .filter((chunk) => !object.hashing.has(chunk))
    .map((chunk) => ({ chunk, owner: outlook.owner(chunk) }));
  chunks.sort((a, b) => Number(!a.owner) - Number(!b.owner));
  const changes: Changes = { peers: new Map(), cdn: new Map(), needsOffers: false };
  const holders = [...object.offers.keys()].sort();
  for (const { chunk, owner } of chunks.reverse()) {
    const handover = owner ? outlook.handover(chunk, owner.source) : 0;
    const estimates = owner ? [owner] : [];
    for (const source of holders) {
      const other =
        source !== owner?.source && object.isOfferedBy(source, chunk) && outlook.neighbour(source);
      if (other)
        estimates.push({
          source,
          time: other.time + handover,
          cost: outlook.cost(source, owner?.source),
        });
    }
    const cdn = mayFetch && owner?.source !== CDN && outlook.cdn(chunk, owner !== undefined);
    if (cdn) estimates.push(cdn);
    const choice = choose(outlook.deadline, estimates);
    changes.needsOffers ||= choice?.[1] !== "planned";
    if (!choice || choice[0] === owner?.source) continue;
    const [source, reason] = choice;
    if (source === CDN) changes.cdn.set(chunk, reason);
    else if (outlook.neighbour(source)?.hasRoom) append(changes.peers, source, chunk);
    outlook.queues.add(source);
  }
  return changes;
}

function append(lists: Map<string, number[]>, peer: string, chunk: number): void {
  if (!lists.get(peer)?.push(chunk)) lists.set(peer, [chunk]);
}

/** Gives missing chunks another source, or none, and cancels them at their previous ones. */
export function reclaim(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  claim: Claim = OPEN,
  chunks: readonly number[] = object.missingChunks(),
): void {
  const [senders, fetches] = [new Map<string, number[]>(), new Set<number>()];
  for (const chunk of chunks.filter((it) => !object.chunk(it))) {
    const peer = track.sender(object, chunk);
    if (peer !== undefined) append(senders, peer, chunk);
    fetches.add(object.fetchOf(chunk));
    object.claims[chunk] = claim;
  }
  for (const id of fetches) if (object.claimed(id).length === 0) cancelFetch(e, id);
  for (const [peer, owed] of inOrder(senders))
    for (const run of runs(owed)) send(e, peer, { type: "cancel", object: object.key, ...run });
}

/**
 * Requests chunks from the CDN, as far as the lease allows. A peer to which the CDN is closed takes
 * one at a time, and its neighbours take other ones.
 */
function takeFromCdn(e: RelayEngine, outlook: Outlook, reasons: Map<number, Reason>): void {
  const { track, object } = outlook;
  let chunks = [...reasons.keys()].sort((a, b) => a - b);
  if (outlook.isClosed)
    chunks = chunks.splice(Number(e.random() >> 56n) % chunks.length, e.fetches.size === 0 ? 1 : 0);
  for (const run of runs(chunks)) {
    if (object.fetchOf(run.first) || !canFetch(e, object.key.track) || !mayTake(e, outlook, run))
      return;
    fetchChunks(e, track, object, run, reasons.get(run.first));
  }
}

/** Whether the lease covers a run of chunks, or the buffer is so low that it does not matter. */
function mayTake(e: RelayEngine, { track, object }: Outlook, run: ChunkRun): boolean {
  const bytes = chunksOf(run)
    .filter((chunk) => track.stripeOf(chunk).assigned.parent !== undefined)
    .reduce((sum, chunk) => sum + (chunkLength(object.descriptor, chunk) ?? 0), 0);
  if (bytes === 0 || e.lease.tryTake(bytes, e.now)) return true;
  const isLow = track.playout.buffer(e.now) < track.target * 1.5;
  if (isLow) e.counters.cdnOverrunBytes += bytes;
  return isLow;
}

/** Whether another download would leave the earlier segments in time. They share the connection. */
export function takeTurn(e: RelayEngine, track: Track, key: ObjectKey): boolean {
  const earlier = activeReads(e)
    .filter((it) => it.track === key.track && compareKeys(it, key) < 0 && isPlayed(it))
    .sort(compareKeys)
    .filter((it, at, all) => !sameKey(all[at - 1], it));
  if (!earlier[0]) return true;
  const left = timeLeft(e, track, earlier[0]);
  if (track.isInParts) return left > 0 || !e.ring.get(earlier[0])?.isAskedFor;
  const objects = [...earlier, key].map((it) => e.ring.get(it));
  return (
    left >=
    objects.reduce((sum, it) => sum + (it ? transferTime(e, it) : track.target), track.margin)
  );
}

/** Whether a segment from the CDN would be late with half of a downlink that has little to spare. */
function needsWholeDownlink(e: RelayEngine, object: RingObject, left: number): boolean {
  const share = e.cdnSpeed.transferTime(object.descriptor, e.now) / object.descriptor.durationMs;
  const isNarrow = share >= 1 / 3 && share < 1.25 && !isInParts(object.key.track);
  const isRead = activeReads(e).some((it) => sameKey(it, object.key));
  return e.mesh.cdn === "open" && isNarrow && isRead && left < transferTime(e, object) * 2;
}
