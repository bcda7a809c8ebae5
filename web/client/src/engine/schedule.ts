/**
 * Decides which source delivers each missing chunk: the parent, another peer or the CDN.
 *
 * The rule and its constants are those of `peer/core/src/engine/schedule.rs`, which explains them.
 */
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import type { Link } from "./link.js";
import { hasLiveLink, isInLan } from "./links.js";
import { OUTAGE, SILENT_AFTER } from "./liveness.js";
import { takeFromParts } from "./parts.js";
import { isNeeded, timeTo } from "./player.js";
import { holdParents, stopReading, takeFromCdn } from "./ranges.js";
import type { RelayEngine } from "./relay_engine.js";
import {
  askEach,
  awaited,
  canAsk,
  giveUp,
  helperOf,
  isArriving,
  isHopeless,
  MAX_FAILURES,
} from "./repair.js";
import { usualLength } from "./reports.js";
import type { RingObject } from "./ring_object.js";
import type { Stripe, Track } from "./track.js";
import { peerOf } from "./types.js";

const MAX_OBJECTS = 32;
const NEARER = 4;
const LONG_PATIENCE = 5;
const DEEP = 4;
const AMPLE = 3;
const FEW_REQUESTS = 2;

/** The peer to ask for a stripe's missing chunks, or how many of the last ones the CDN delivers. */
type Choice = string | number;

interface Outlook {
  /** How long peers may take, in ms. */
  readonly usable: number;
  /** Whether the CDN could only just deliver everything up to this object. */
  readonly isUrgent: boolean;
  /** Whether that will be so soon, so that a parent that is too slow must be told by now. */
  readonly isClose: boolean;
  /** For each stripe, the chunks of earlier objects that its source has yet to deliver. */
  readonly backlogs: number[];
}

export function scheduleChunks(e: RelayEngine): void {
  const wanted = e.tracks.flatMap((track) => {
    const backlogs: number[] = [];
    const keys = wantedOf(e, track).slice(0, MAX_OBJECTS);
    return keys.map((key) => ({ left: timeLeft(e, track, key), key, track, backlogs }));
  });
  wanted.sort((a, b) => a.left - b.left || compareKeys(a.key, b.key));
  const pressed = new Map<Track, ObjectKey>();
  let transfer = 0;
  for (const { left, key, track, backlogs } of wanted) {
    const object = e.ring.get(key);
    if (object?.status !== "wanted") continue;
    if (isHopeless(e, track, object)) {
      const isMissed = isNeeded(e, track, key);
      const isSkipped =
        compareKeys(track.asked ?? key, key) > 0 && object.failedFetches < MAX_FAILURES;
      if (isMissed) e.counters.objectsMissed += 1;
      giveUp(e, object, isMissed && !isSkipped ? "lost" : "absent");
      continue;
    }
    transfer += transferTime(e, object);
    const safe = Math.min(left, timeToLowBuffer(e, track, key));
    const usable = Math.max(safe - lead(e, track), transfer);
    if (pressed.has(track)) continue;
    scheduleObject(e, track, object, {
      usable,
      isUrgent: usable <= transfer,
      isClose: usable <= (transfer * 3 + track.patience) / 2,
      backlogs,
    });
    if (needsWholeLine(e, track, object, left)) pressed.set(track, key);
  }
  for (const track of e.tracks) holdParents(e, track, pressed.get(track));
}

/** Whether an object from the CDN would be late with half of a narrow line. */
function needsWholeLine(e: RelayEngine, track: Track, object: RingObject, left: number): boolean {
  const isRead = activeReads(e).some((other) => sameKey(other, object.key));
  return (
    isRead &&
    track.isWanted(object.key) &&
    isNarrow(e, track, object) &&
    left < transferTime(e, object) * 2
  );
}

/** Whether the line carries whole segments like this one, but with little to spare. */
function isNarrow(e: RelayEngine, track: Track, object: RingObject): boolean {
  const [whole, { durationMs }] = [wholeTime(e, object), object.descriptor];
  return !track.isInParts && whole * AMPLE > durationMs && whole < durationMs * 1.25;
}

/** Returns the objects of the requests that take a part of the line. */
function activeReads(e: RelayEngine): ObjectKey[] {
  return [...e.fetches.values()]
    .filter(({ body, active = e.now }) => !body.isDone && e.now < active + SILENT_AFTER)
    .map(({ object }) => object);
}

function scheduleObject(e: RelayEngine, track: Track, object: RingObject, outlook: Outlook): void {
  const all = [...track.stripes.keys()];
  const others = all.filter((number) => !leavesToParent(e, track, number, object));
  for (const [number, { assigned, subscribed }] of track.stripes.entries()) {
    // The parent counts as the source, so that the orchestrator does not make this peer another root.
    const atParent = !others.includes(number) && subscribed.get(peerOf(assigned.source) ?? "");
    if (atParent) atParent.flowed = true;
  }
  const isRead = (number: number): boolean => object.shareIsRead(number);
  if (all.some(isRead) && !others.some(isRead)) {
    stopReading(e, object.key);
    return;
  }
  const asks = new Map<string, Set<number>>();
  const cdn = all.map(() => 0);
  for (const number of others) {
    const choice = choose(e, track, number, object, outlook);
    if (typeof choice === "string") asks.set(choice, (asks.get(choice) ?? new Set()).add(number));
    else cdn[number] = choice;
    const left = object.unread(number).length - (cdn[number] ?? 0);
    const more = object.share(number).asked ? Math.min(left, 1) : left;
    outlook.backlogs[number] = (outlook.backlogs[number] ?? 0) + more;
  }
  const reads = e.now >= object.retryAt && cdn.some(Boolean) && isNeeded(e, track, object.key);
  // If the CDN's bytes differ again, the player would download them a second time.
  const mayDiffer = e.hasPlayer && e.now < track.mismatchesUntil && !object.holdsAny;
  if (reads && mayDiffer && !track.stripes.some(feedsTree)) {
    giveUp(e, object, "lost");
    return;
  }
  askEach(e, track, object.key, asks);
  if (!reads || takeFromParts(e, track, object, cdn)) return;
  const ahead = cdn.map((count, number) => (readsAhead(e, track, number, object) ? count : 0));
  takeFromCdn(e, track, object, takeTurn(e, track, object.key) ? cdn : ahead);
}

const feedsTree = ({ forwards, decision }: Stripe): boolean => forwards && decision.root;

/** Whether a root reads a stripe of a segment before its turn, to get more of a full line. */
function readsAhead(e: RelayEngine, track: Track, number: number, object: RingObject): boolean {
  const stripe = track.stripe(number);
  return (
    feedsTree(stripe) &&
    peerOf(stripe.assigned.source) === undefined &&
    object.playerWaits === undefined &&
    !track.isInParts &&
    wholeTime(e, object) > object.descriptor.durationMs * 1.25
  );
}

/** Whether a request for a chunk has to wait, so that the roots get their part of the line. */
export function yieldsToRoots(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  chunk: number,
): boolean {
  const before = [...e.fetches.values()].filter(
    ({ object: other }) => other.track === object.key.track && compareKeys(other, object.key) <= 0,
  );
  return (
    !track.isInParts &&
    !feedsTree(track.stripe(object.stripeOf(chunk))) &&
    wholeTime(e, object) * 2 > object.descriptor.durationMs &&
    before.length >= FEW_REQUESTS
  );
}

function choose(
  e: RelayEngine,
  track: Track,
  number: number,
  object: RingObject,
  { usable, isUrgent, isClose, backlogs }: Outlook,
): Choice {
  const [stripe, share, unread] = [
    track.stripe(number),
    object.share(number),
    object.unread(number),
  ];
  const [open, isAlone] = [unread.length, !stripe.isInFlow(object.key)];
  if (!isClose && open > 0 && stripe.hasLostParent && object.playerWaits === undefined) {
    const helper = helperOf(e, track, number, object);
    if (helper !== undefined || awaited(e, share) !== undefined) return helper ?? 0;
  }
  if (!isClose && awaitsParent(e, track, stripe, object)) return 0;
  if (open === 0 || stripe.decision.root || (isAlone && startsWith(e, track, object))) return open;
  if (object.playerWaits !== undefined && isAlone && !track.isWanted(object.key))
    return chooseForPast(e, track, number, object, object.playerWaits) ?? open;
  if (!isClose && delaysChildren(e, track, number, object)) return 1;
  const lateWith = (time: number, interval: number): number =>
    open - Math.max(0, Math.floor(time / Math.max(interval, 0.001)) - (backlogs[number] ?? 0));
  const silence = e.now - Math.max(stripe.progress, object.arrived);
  const interval = Math.max(stripe.chunkInterval, isUrgent ? silence : 0);
  const { flowing } = stripe.decision;
  const late = flowing ? lateWith(usable, interval) : open;
  const count = Math.max(
    unread.filter((chunk) => chunk >= share.withdrawn).length,
    (flowing ? isClose : isUrgent) ? late : 0,
  );
  if (count > 0) return count;
  // Parents serve the children without children last.
  const turns = stripe.forwards || !flowing || track.isInParts ? 1 : 2;
  // A helper is of use only if it is asked before the CDN would be. Soon after a repair, it
  // probably lacks the same chunks.
  const isSteady = flowing && e.now >= stripe.begun + track.reserve;
  const later = isSteady && !share.asked && !track.isInParts ? -track.margin : lead(e, track);
  const needsHelp =
    (silence >= track.patience * turns && !stripe.decision.patient) ||
    lateWith(usable + later, stripe.chunkInterval) > 0 ||
    share.refusedBy.length > 0;
  const helper = helperOf(e, track, number, object);
  if (helper !== undefined) return needsHelp ? helper : 0;
  const hasNoSender =
    stripe.subscribed.size === 0
      ? needsHelp && !isStarting(e, track)
      : share.refusedBy.some((peer) => stripe.subscribed.has(peer));
  return hasNoSender ? open : 0;
}

/** Whether a peer that the CDN feeds leaves a segment to a parent for a while. */
function awaitsParent(e: RelayEngine, track: Track, stripe: Stripe, object: RingObject): boolean {
  const isMoving = stripe.previousRoot && e.now < object.arrived + track.target;
  const heard = e.links.get(peerOf(stripe.assigned.source) ?? "")?.liveness.heard ?? NaN;
  const isSilent = stripe.decision.interim && stripe.decision.root && e.now < heard + OUTAGE;
  const isExpected = stripe.forwards
    ? isMoving && stripe.subscribed.size > 0
    : isMoving || ((isSilent || stripe.previousRoot) && hasLiveLink(e));
  return isExpected && object.playerWaits === undefined && !track.isInParts;
}

/** Whether the uplink is idle, although it would have to send now to pass a segment on in time. */
function delaysChildren(e: RelayEngine, track: Track, number: number, object: RingObject): boolean {
  const { children, decision } = track.stripe(number);
  const isIdle = e.uplink.readyAt() === undefined && !object.shareIsRead(number);
  const saves = children > 1 && !e.ignoresRanges && !track.isInParts;
  if (!isIdle || !saves || !decision.flowing || decision.interim) return false;
  const copies = track.stripes.reduce(
    (sum, it, at) => sum + it.children * object.unread(at).length,
    0,
  );
  return (
    e.now + e.uplink.timeFor(copies) > object.arrived + track.relayTime &&
    !isArriving(e, object.key, object.unread(number).at(-1))
  );
}

/** Chooses the parent for an object from before the subscription, if there is time for that. */
function chooseForPast(
  e: RelayEngine,
  track: Track,
  number: number,
  object: RingObject,
  since: number,
): Choice | undefined {
  const [{ decision }, share] = [track.stripe(number), object.share(number)];
  const parent = peerOf(decision.active);
  if (parent === undefined || !canAsk(e, parent)) return undefined;
  const until =
    Math.min(Math.max(share.lastChunk, since), since + track.target) + track.patience / 2;
  const hasTime =
    e.now < until && e.now + lead(e, track) + transferTime(e, object) < object.neededAt;
  if (!hasTime || track.isInParts || decision.repairing || share.refusedBy.includes(parent))
    return undefined;
  return share.asked ? 0 : parent;
}

/** Whether the way to the CDN is full, and a stripe has a parent to wait for. */
function leavesToParent(e: RelayEngine, track: Track, number: number, object: RingObject): boolean {
  const { assigned, decision, depth } = track.stripe(number);
  const parent = peerOf(assigned.source);
  if (parent === undefined) return false;
  const rtt = e.links.get(parent)?.liveness.shortestRtt ?? NaN;
  const isNear = isInLan(e, parent) && rtt * NEARER < e.cdnSpeed.latency;
  const waitsHere = ({ downstream, liveness }: Link): boolean =>
    downstream.subscriptions.length > 0 && (liveness.shortestRtt ?? NaN) * NEARER < rtt;
  const { descriptor } = object;
  const isNew = e.now < track.since + track.holdBack * 2 && !track.isInParts;
  const room = isNew ? AMPLE : 1;
  const isFull = isNear
    ? e.cdnSpeed.transferTime(descriptor, e.now, LONG_PATIENCE) * room > descriptor.durationMs
    : isCdnFull(e, track, depth, object) && ![...e.links.values()].some(waitsHere);
  // A parent that has skipped overdue segments refuses them. Its subtree would fill the line with them.
  const age = e.now - object.arrived;
  const isOverdue = !isNear && age > track.holdBack && age < track.holdBack * LONG_PATIENCE;
  return (
    isFull &&
    track.isWanted(object.key) &&
    canAsk(e, parent) &&
    decision.subscribe.includes(parent) &&
    (isOverdue || !object.share(number).refusedBy.includes(parent))
  );
}

/** Whether the CDN is too slow for the stream's usual rate, or is needed by the upper levels. */
function isCdnFull(e: RelayEngine, track: Track, depth: number, object: RingObject): boolean {
  if (!e.cdnSpeed.isBelieved(object.key, e.now, LONG_PATIENCE) || e.cdnSpeed.hasOnlyDipped)
    return false;
  const usual = { ...object.descriptor, length: usualLength(e, object) };
  const isSerious =
    track.playout.stalls > 0 ||
    object.neededAt <= e.now ||
    e.cdnSpeed.transferTime(usual, e.now, LONG_PATIENCE) > usual.durationMs;
  return (
    e.cdnSpeed.transferTime(usual, e.now) > usual.durationMs * 1.25 ||
    (depth >= DEEP &&
      isSerious &&
      !track.isInParts &&
      e.cdnSpeed.isCrowded(usual, e.now, LONG_PATIENCE))
  );
}

/** Whether a new peer reads an object from the CDN at once. */
function startsWith(e: RelayEngine, track: Track, object: RingObject): boolean {
  if (object.playerWaits === undefined || !track.isWanted(object.key)) return false;
  const [transfer, left] = [wholeTime(e, object), timeLeft(e, track, object.key)];
  return (
    !track.asked ||
    track.stripes.some(({ decision }) => decision.root) ||
    track.isInParts ||
    (transfer * AMPLE <= object.descriptor.durationMs && left <= track.target) ||
    left <= transfer + lead(e, track)
  );
}

/** Whether a new peer must not subscribe yet, because what the CDN is sending needs the line. */
export function isStarting(e: RelayEngine, track: Track): boolean {
  // Without a start, the parent would send a segment that the player may have.
  if (e.hasPlayer && !track.start) return e.now < track.since + SILENT_AFTER;
  const first = track.treeFlowed ? undefined : wantedOf(e, track).find(isPlayed);
  const object = first && e.ring.get(first);
  return (
    object?.failedFetches === 0 &&
    isNeeded(e, track, object.key) &&
    startsWith(e, track, object) &&
    !track.stripes.some((_, number) => leavesToParent(e, track, number, object))
  );
}

/** Returns whether an object may be read from the CDN now. It may cancel later requests for that. */
export function takeTurn(e: RelayEngine, track: Track, key: ObjectKey): boolean {
  const others = activeReads(e)
    .filter((one, at, all) => all.findIndex((other) => sameKey(other, one)) === at)
    .sort(compareKeys)
    .filter(
      (other) =>
        other.track === key.track && !sameKey(other, key) && isPlayed(other) && isPlayed(key),
    );
  const isAwaited = (object: RingObject | undefined): object is RingObject =>
    object?.isAskedFor === true && startsWith(e, track, object);
  const [first] = others;
  if (!first || compareKeys(first, key) > 0) {
    const object = e.ring.get(key);
    const starts = isAwaited(object) && object.failedFetches === 0;
    if (starts && !track.stripes.some(feedsTree) && timeLeft(e, track, key) === 0)
      for (const later of others) stopReading(e, later);
    return true;
  }
  if (track.isInParts) return !isAwaited(e.ring.get(first));
  const together = [...others, key]
    .map((one) => e.ring.get(one))
    .reduce((sum, object) => sum + (object ? transferTime(e, object) : track.target), 0);
  return timeLeft(e, track, first) >= together + lead(e, track);
}

/** Returns how long it takes until the player has too little buffered for another outage. */
function timeToLowBuffer(e: RelayEngine, track: Track, key: ObjectKey): number {
  const modelled = track.isInParts || !e.hadOutage ? undefined : timeTo(e, track, key);
  return (modelled ?? Infinity) - (track.reserve * 3) / 8;
}

/** Returns how long it takes until the player needs an object, in ms. */
export function timeLeft(e: RelayEngine, track: Track, key: ObjectKey): number {
  const told = Math.max(0, (e.ring.get(key)?.neededAt ?? Infinity) - e.now);
  return Math.min(timeTo(e, track, key) ?? track.target * 2, told);
}

export const wantedOf = (e: RelayEngine, { index }: Track): ObjectKey[] =>
  index === undefined ? [] : e.ring.wantedOf(index);

/** Returns how long the CDN would send an object, and what it lacks, in ms. */
const wholeTime = (e: RelayEngine, { descriptor }: RingObject): number =>
  e.cdnSpeed.transferTime(descriptor, e.now);
const transferTime = (e: RelayEngine, object: RingObject): number =>
  (wholeTime(e, object) * object.missing) / Math.max(object.chunkCount, 1);

/** Returns how long before a deadline the CDN must be asked, beside the time for the transfer. */
const lead = (e: RelayEngine, track: Track): number => track.margin + e.cdnSpeed.latency;
