/**
 * Requests missing chunks from peers that do not send them by themselves, and gives up objects that
 * nobody delivers. `schedule.ts` decides when.
 */
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { MAX_RANGES, type ChunkRun } from "./frame.js";
import { send } from "./links.js";
import { SILENT_AFTER } from "./liveness.js";
import { isNeeded } from "./player.js";
import { stopReading } from "./ranges.js";
import { subscribeAnew } from "./reflex.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject, Share } from "./ring_object.js";
import { timeLeft } from "./schedule.js";
import type { Stripe, Track } from "./track.js";
import { peerOf } from "./types.js";

const CHUNKS_UNDER_WAY = 3;
const UNLISTED_AFTER = 8;
export const MAX_FAILURES = 5;

/** Returns the peer to ask now for a stripe's missing chunks: the standby, or another parent. */
export function helperOf(
  e: RelayEngine,
  track: Track,
  number: number,
  object: RingObject,
): string | undefined {
  const [stripe, share] = [track.stripe(number), object.share(number)];
  const isAble = (peer: string | undefined): peer is string =>
    peer !== undefined && mayHelp(e, peer, stripe, share);
  const otherParent = (): string | undefined => {
    if (track.isInParts) return undefined;
    if (share.asked)
      return share.lastChunk > share.asked.at ? [share.asked.peer].find(isAble) : undefined;
    const parents = track.stripes
      .map(({ assigned }) => peerOf(assigned.source))
      .filter(isAble)
      .filter((peer) => !stripe.isHadFrom(peer));
    const owed = (peer: string): number => owedBy(peer, track, object);
    // A parent that still owes chunks has no time to spare, but is better than the CDN.
    const least = stripe.decision.root ? Math.min(...parents.map(owed)) : 0;
    return parents.sort().find((peer) => owed(peer) === least);
  };
  const helper = [peerOf(stripe.assigned.standby)].find(isAble) ?? otherParent();
  return helper === awaited(e, share) ? undefined : helper;
}

/** Returns how many chunks of an object a peer has yet to deliver. */
const owedBy = (peer: string, track: Track, object: RingObject): number =>
  track.stripes.reduce((sum, { subscribed }, number) => {
    const owes = subscribed.has(peer) || object.share(number).asked?.peer === peer;
    return sum + (owes ? object.unread(number).length : 0);
  }, 0);

/** Returns the peer that was asked for these chunks a moment ago, unless it has refused. */
export const awaited = (e: RelayEngine, { asked, refusedBy }: Share): string | undefined =>
  asked && e.now < asked.at + SILENT_AFTER && !refusedBy.includes(asked.peer)
    ? asked.peer
    : undefined;

/** Whether a part of a chunk has arrived from a peer. */
export const isArriving = (e: RelayEngine, key: ObjectKey, chunk: number | undefined): boolean =>
  [...e.links.values()].some(
    ({ assembly }) => assembly && sameKey(assembly.object, key) && assembly.chunk === chunk,
  );

/** Returns whether a peer can be asked for chunks of a stripe that it does not send by itself. */
function mayHelp(e: RelayEngine, peer: string, stripe: Stripe, share: Share): boolean {
  return (
    !stripe.subscribed.has(peer) &&
    !stripe.repairingPeers.has(peer) &&
    !share.refusedBy.includes(peer) &&
    canAsk(e, peer)
  );
}

export function canAsk(e: RelayEngine, peer: string): boolean {
  const link = e.links.get(peer);
  return link !== undefined && link.isReady && link.health(e.now) === "alive";
}

export function askEach(
  e: RelayEngine,
  track: Track,
  object: ObjectKey,
  asks: Map<string, Set<number>>,
): void {
  for (const peer of [...asks.keys()].sort()) {
    const runs: ChunkRun[] = [];
    for (const number of track.stripes.keys()) {
      const share = e.ring.get(object)?.share(number);
      if (asks.get(peer)?.has(number)) runs.push(...ask(e, track, number, object, peer));
      else if (share && awaited(e, share) === peer) runs.push(...missingOf(e, object, number));
    }
    const ranges = merge(runs.sort((a, b) => a.first - b.first)).slice(0, MAX_RANGES);
    if (ranges.length === 0) continue;
    e.counters.repairRequests += 1;
    send(e, peer, { type: "request", object, ranges });
  }
}

/**
 * Returns the runs of a stripe to request from a peer, without those that are on their way from the
 * parent. Cancels the requested ones at the parent.
 */
function ask(
  e: RelayEngine,
  track: Track,
  number: number,
  object: ObjectKey,
  peer: string,
): ChunkRun[] {
  const { subscribed } = track.stripe(number);
  const others = subscribed.size > 0 && !subscribed.has(peer);
  const underWay = others ? chunksUnderWay(e, track, number, object) : 0;
  const share = e.ring.get(object)?.share(number);
  const runs = leaveUnderWay(missingOf(e, object, number), underWay).slice(0, MAX_RANGES);
  if (share) share.asked = { peer, at: e.now };
  if (others)
    for (const parent of [...subscribed.keys()].sort())
      for (const { first, count } of runs)
        send(e, parent, { type: "cancel", object, first, count });
  disappoint(e, object);
  return runs;
}

/**
 * Renews subscriptions to parents if requested chunks have not arrived. The parents would not send
 * these chunks otherwise, because the request had cancelled them there.
 */
export function unite(e: RelayEngine, track: Track, number: number): void {
  const { index } = track;
  if (index === undefined) return;
  for (const parent of [...track.stripe(number).subscribed.keys()].sort()) {
    const leftOut = e.ring.wantedOf(index).some((key) => {
      const share = e.ring.get(key)?.share(number);
      return share?.asked && share.missing > 0 && !share.refusedBy.includes(parent);
    });
    if (leftOut) subscribeAnew(e, track, index, number, parent);
  }
}

/** Whether this peer lacks some of these chunks and has had to request them itself. */
export function asksForItself(
  e: RelayEngine,
  key: ObjectKey,
  ranges: readonly ChunkRun[],
): boolean {
  const object = e.ring.get(key);
  if (object?.status !== "wanted") return false;
  return ranges.some(({ first, count }) => {
    const end = Math.min(first + count, object.chunkCount);
    for (let chunk = first; chunk < end; chunk++)
      if (!object.chunk(chunk) && object.share(object.stripeOf(chunk)).asked) return true;
    return false;
  });
}

/** Sends `Unavailable` to peers that wait here for an object, because this peer lacks it too. */
function disappoint(e: RelayEngine, object: ObjectKey): void {
  const waiting = [...e.links].filter(
    ([, link]) => link.isReady && link.downstream.waitsFor(object),
  );
  for (const peer of waiting.map(([id]) => id).sort())
    send(e, peer, { type: "unavailable", object });
}

function missingOf(e: RelayEngine, object: ObjectKey, stripe: number): ChunkRun[] {
  const runs = e.ring.get(object)?.unreadRuns((one) => (one === stripe ? Infinity : 0)) ?? [];
  return runs.map(([first, count]) => ({ first, count }));
}

function leaveUnderWay(runs: readonly ChunkRun[], underWay: number): ChunkRun[] {
  let left = underWay;
  return runs.flatMap(({ first, count }) => {
    const skipped = Math.min(left, count);
    left -= skipped;
    return skipped === count ? [] : [{ first: first + skipped, count: count - skipped }];
  });
}

function merge(runs: readonly ChunkRun[]): ChunkRun[] {
  const merged: ChunkRun[] = [];
  for (const run of runs) {
    const last = merged.at(-1);
    if (last && last.first + last.count === run.first)
      merged[merged.length - 1] = { first: last.first, count: last.count + run.count };
    else merged.push(run);
  }
  return merged;
}

function chunksUnderWay(e: RelayEngine, track: Track, number: number, key: ObjectKey): number {
  const object = e.ring.get(key);
  if (!object) return 0;
  const [stripe, share] = [track.stripe(number), object.share(number)];
  if (stripe.decision.root) return 0;
  const tight = timeLeft(e, track, key) < track.target;
  // After a request, chunks are on their way from both the parent and the requested peer.
  const lull = track.patience / 2;
  const moving = share.asked
    ? e.now < share.lastChunk + lull
    : stripe.decision.flowing && e.now < stripe.progress + lull;
  // A parent that is only slow keeps half of the chunks at first.
  const half = object.unread(number).length >> 1;
  if (moving && !share.asked && !track.isInParts && half > 0) return half;
  if (moving && !tight) return CHUNKS_UNDER_WAY;
  const isLong = !share.asked && share.missing > 2 && !track.isInParts;
  return isLong || isArriving(e, key, object.unread(number)[0]) ? 1 : 0;
}

export function isHopeless(e: RelayEngine, track: Track, object: RingObject): boolean {
  const { key } = object;
  const isOld = e.now >= object.arrived + track.target * UNLISTED_AFTER;
  const listed = track.isListed(key) ?? !isOld;
  const waits = object.playerWaits !== undefined && e.now < object.playerWaits + track.target * 4;
  // Some players would wait for ever for a segment that is left to the parent.
  const hasFailed =
    (object.failedFetches >= MAX_FAILURES || (isOld && isPlayed(key))) && !object.isBeingRead;
  const isSkipped = isPlayed(key) && compareKeys(track.asked ?? key, key) > 0 && !object.isAskedFor;
  // A child that arrives later must not make a root fetch all that its player has left out.
  if (!isNeeded(e, track, key) && (isOld || track.isRoot))
    return e.now > object.arrived + track.holdBack;
  const isGone = hasFailed && !listed && timeLeft(e, track, key) === 0;
  return !waits && (isGone || (isSkipped && e.now > object.arrived + track.holdBack));
}

/** Stops receiving an object. An absent one can be requested again. */
export function giveUp(e: RelayEngine, object: RingObject, status: "absent" | "lost"): void {
  e.ring.release(object, status);
  stopReading(e, object.key);
  e.dirty = true;
  e.publish({ type: status === "lost" ? "lost" : "evicted", object: object.key });
}
