/**
 * Decides where missing chunks come from: the parent, the standby or the CDN. Each stripe of an
 * object is decided separately.
 *
 * The rules and their constants are those of `peer/core/src/engine/repair.rs`, which explains them.
 */
import { isPlayed, type ObjectKey } from "../media/object.js";
import { MAX_RANGES, type ChunkRun } from "./frame.js";
import { send } from "./links.js";
import { takeFromParts } from "./parts.js";
import { takeFromCdn } from "./ranges.js";
import { subscribeAnew } from "./reflex.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject, Share } from "./ring_object.js";
import type { Stripe, Track } from "./track.js";
import { peerOf } from "./types.js";

const MAX_OBJECTS = 32;
const START_OBJECTS = 3;
const STALLED_AFTER = 1_000;
const CHUNKS_UNDER_WAY = 3;
const ASK_AGAIN = 1_000;
const PLAYER_TIMEOUT = 700;
const JOIN_TIMEOUT = 1_500;
const CDN_LEAD_TENTHS = 6;
const CDN_LEAD = { least: 800, most: 3_000 };
const CDN_LEAD_FLOWING = 400;
const LULL = { least: 500, intervals: 3 };
const PARTS_LULL = 0.25;
const PARTS_CDN_LEAD = 0.4;
const UNLISTED_AFTER = 8;
const MAX_FAILURES = 5;

type Remedy = "wait" | "cdn" | "start" | { readonly ask: string };

export function repair(e: RelayEngine, track: Track): void {
  if (track.index === undefined) return;
  // How many chunks the source of each stripe must send before the current object is complete.
  const backlogs = track.stripes.map(() => 0);
  for (const key of e.ring.wantedOf(track.index).slice(0, MAX_OBJECTS)) {
    const object = e.ring.get(key);
    if (object?.status === "wanted") repairObject(e, track, object, backlogs);
  }
}

function repairObject(e: RelayEngine, track: Track, object: RingObject, backlogs: number[]): void {
  const open: number[] = [];
  for (const number of track.stripes.keys()) {
    const share = object.share(number);
    const read = object.shareIsRead(number);
    backlogs[number] = (backlogs[number] ?? 0) + (read || share.asked ? 1 : share.missing);
    if (share.missing > 0 && (!read || isLeftOut(track, number, object))) open.push(number);
  }
  if (open.length === 0) return;
  if (!object.isBeingRead && isHopeless(e, track, object)) {
    giveUp(e, track, object.key);
    return;
  }
  const asks = new Map<string, Set<number>>();
  const cdn = new Set<number>();
  let starts = false;
  for (const number of open) {
    const remedy = remedyFor(e, track, number, object, backlogs[number] ?? 0);
    if (remedy === "wait") continue;
    if (typeof remedy === "object") {
      asks.set(remedy.ask, (asks.get(remedy.ask) ?? new Set()).add(number));
      continue;
    }
    starts ||= remedy === "start";
    cdn.add(number);
  }
  if (starts) track.startObjects += 1;
  askEach(e, track, object.key, asks);
  if (cdn.size > 0 && !takeFromParts(e, track, object, cdn)) takeFromCdn(e, track, object.key, cdn);
}

/**
 * Whether requests to the CDN cover only some of the chunks that a stripe lacks. A track with one
 * stripe has one request at a time, and the rest waits for it.
 */
function isLeftOut(track: Track, number: number, object: RingObject): boolean {
  return track.stripes.length > 1 && object.missingRuns(new Set([number])).length > 0;
}

function remedyFor(
  e: RelayEngine,
  track: Track,
  number: number,
  object: RingObject,
  backlog: number,
): Remedy {
  const [stripe, share] = [track.stripe(number), object.share(number)];
  if (e.now < object.retryAt) return "wait";
  if (stripe.decision.root) return "cdn";
  if (object.playerWaits !== undefined && !stripe.isInFlow(object.key))
    return remedyForPlayer(e, track, number, object, object.playerWaits);
  const left = timeLeft(e, track, object.key);
  const progress = Math.max(stripe.progress, object.arrived);
  const lull = Math.max(stripe.chunkInterval * LULL.intervals, leastLull(track));
  const flowing = stripe.decision.flowing && e.now < progress + lull;
  const limit = Math.min(
    Math.max((track.target * CDN_LEAD_TENTHS) / 10, CDN_LEAD.least),
    CDN_LEAD.most,
  );
  const lead = track.isInParts
    ? Math.min(track.reserve * PARTS_CDN_LEAD, CDN_LEAD_FLOWING)
    : flowing
      ? CDN_LEAD_FLOWING
      : limit;
  if (left < lead) return "cdn";
  const stalledAfter = track.isInParts ? lull : STALLED_AFTER;
  const stalled = e.now >= progress + stalledAfter && !stripe.decision.patient;
  // Whether the object would be late at the rate at which chunks arrive.
  const behind = left < stripe.chunkInterval * backlog || (left < track.target && !flowing);
  const refused = share.refusedBy.length > 0;
  // If only the standby lacks the object, the parent may still send it.
  const awaited = (peer: string) => stripe.subscribed.size === 0 || stripe.subscribed.has(peer);
  const helper = helperOf(e, stripe, share);
  if (helper !== undefined) return behind || stalled || refused ? { ask: helper } : "wait";
  if (share.refusedBy.some(awaited)) return "cdn";
  const parent = behind ? otherParent(e, track, number, object) : undefined;
  return parent === undefined ? "wait" : { ask: parent };
}

function remedyForPlayer(
  e: RelayEngine,
  track: Track,
  number: number,
  object: RingObject,
  since: number,
): Remedy {
  const [stripe, share] = [track.stripe(number), object.share(number)];
  // Each chunk that arrives extends the wait, up to one target duration.
  const moving = Math.min(share.lastChunk, since + track.target);
  const waited = Math.max(0, e.now - Math.max(since, moving));
  const active = peerOf(stripe.decision.active);
  const parent =
    active !== undefined &&
    !stripe.decision.repairing &&
    !share.refusedBy.includes(active) &&
    canAsk(e, active)
      ? active
      : undefined;
  // A player of parts has less buffered than it would have to wait.
  if (track.isInParts) return "cdn";
  if (parent !== undefined) {
    if (waited >= PLAYER_TIMEOUT) return "cdn";
    return share.asked ? "wait" : { ask: parent };
  }
  if (track.treeFlowed) return "cdn";
  if (track.startObjects < START_OBJECTS) return "start";
  return waited >= JOIN_TIMEOUT ? "cdn" : "wait";
}

/** Returns the standby if missing chunks can be requested from it now. */
function helperOf(e: RelayEngine, stripe: Stripe, share: Share): string | undefined {
  const standby = peerOf(stripe.assigned.standby);
  if (standby === undefined) return undefined;
  const recently = share.asked?.peer === standby && e.now < share.asked.at + ASK_AGAIN;
  return !recently && mayHelp(e, standby, stripe, share) ? standby : undefined;
}

/**
 * Returns a parent of another stripe if missing chunks can be requested from it now. It has all
 * chunks of the track, but maybe later than this stripe's parent. One that still owes chunks of the
 * object is not asked, because these would be late too.
 */
function otherParent(
  e: RelayEngine,
  track: Track,
  number: number,
  object: RingObject,
): string | undefined {
  const [stripe, share] = [track.stripe(number), object.share(number)];
  if (share.asked && e.now < share.asked.at + ASK_AGAIN) return undefined;
  const parents = track.stripes.map(({ decision }) => peerOf(decision.active));
  const owes = (peer: string): boolean =>
    parents.some((parent, other) => {
      const { asked, missing } = object.share(other);
      return missing > 0 && (asked?.peer === peer || parent === peer);
    });
  return parents.find(
    (peer) => peer !== undefined && !owes(peer) && mayHelp(e, peer, stripe, share),
  );
}

/** Returns whether a peer can be asked for chunks of a stripe that it does not send by itself. */
function mayHelp(e: RelayEngine, peer: string, stripe: Stripe, share: Share): boolean {
  return (
    !stripe.subscribed.has(peer) &&
    !stripe.repairingPeers.has(peer) &&
    !share.refusedBy.includes(peer) &&
    canAsk(e, peer)
  );
}

function canAsk(e: RelayEngine, peer: string): boolean {
  const link = e.links.get(peer);
  return link !== undefined && link.isReady && link.health(e.now) === "alive";
}

function timeLeft(e: RelayEngine, track: Track, key: ObjectKey): number {
  const left = isPlayed(key)
    ? track.playout.timeTo(key, e.now)
    : track.playout.timeToFirstFrom(key, e.now);
  const told = Math.max(0, (e.ring.get(key)?.neededAt ?? Infinity) - e.now);
  return Math.min(left ?? track.target * 2, told);
}

function askEach(
  e: RelayEngine,
  track: Track,
  object: ObjectKey,
  asks: Map<string, Set<number>>,
): void {
  for (const peer of [...asks.keys()].sort()) {
    const runs: ChunkRun[] = [];
    for (const number of track.stripes.keys()) {
      const asked = e.ring.get(object)?.share(number).asked;
      if (asks.get(peer)?.has(number)) runs.push(...ask(e, track, number, object, peer));
      else if (asked?.peer === peer && e.now < asked.at + ASK_AGAIN)
        runs.push(...missingOf(e, object, number));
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
  const runs = e.ring.get(object)?.missingRuns(new Set([stripe])) ?? [];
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
  const tight = timeLeft(e, track, key) < track.target;
  // After a request, chunks are on their way from both the parent and the requested peer.
  const lull = leastLull(track);
  const moving = share.asked
    ? e.now < share.lastChunk + lull
    : stripe.decision.flowing && e.now < stripe.progress + lull;
  if (moving && !tight) return CHUNKS_UNDER_WAY;
  return !share.asked && share.missing > 2 && !track.isInParts ? 1 : 0;
}

function leastLull(track: Track): number {
  return track.isInParts ? Math.min(track.reserve * PARTS_LULL, LULL.least) : LULL.least;
}

function isHopeless(e: RelayEngine, track: Track, object: RingObject): boolean {
  const { key } = object;
  const window = BigInt(track.trackHeader?.windowSegments ?? 0);
  const { newest } = track;
  const listed =
    newest?.epoch === key.epoch && window > 0n
      ? key.sequence + window > newest.sequence
      : e.now < object.arrived + track.target * UNLISTED_AFTER;
  const waits = object.playerWaits !== undefined && e.now < object.playerWaits + track.target * 4;
  return object.failedFetches >= MAX_FAILURES && !listed && !waits && timeLeft(e, track, key) === 0;
}

function giveUp(e: RelayEngine, track: Track, key: ObjectKey): void {
  e.ring.lose(key);
  e.counters.objectsMissed += 1;
  track.playout.makeAvailable(key, e.now);
  e.publish({ type: "lost", object: key });
}
