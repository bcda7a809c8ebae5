/** Executes the decisions of `upstream.ts`: subscriptions, the feed, and messages to children. */
import { behind, compareKeys, type ObjectKey } from "../media/object.js";
import type { Cursor } from "./frame.js";
import { send } from "./links.js";
import type { RelayEngine } from "./relay_engine.js";
import { isStarting } from "./schedule.js";
import { clearSpare } from "./statements.js";
import type { Stripe, Subscribed, SentUpstream, Track } from "./track.js";
import { inOrder, peerOf, type Source } from "./types.js";
import { decide, type Candidate, type Condition, type Facts } from "./upstream.js";

/** How long a link may take to open before its peer counts as gone, in ms. */
const OPEN_TIMEOUT = 5_000;
/** A subscription counts as flowing after this time if nothing is missing, in ms. */
const SETTLING = 500;
const EXPECTED_REPAIR = 3_000;
const MAX_CANCELS = 32;

/** Selects the best source for each stripe of a track, and subscribes to it. */
export function reflect(e: RelayEngine, track: Track): void {
  for (const number of track.stripes.keys()) reflectStripe(e, track, number);
  dropStale(e, track);
}

function reflectStripe(e: RelayEngine, track: Track, number: number): void {
  const stripe = track.stripe(number);
  for (const [peer, until] of [...stripe.refused]) if (e.now >= until) stripe.refused.delete(peer);
  // A root whose player fetches by itself reads nothing until it has a child, so it must count as fed.
  if (e.hasPlayer && !track.isServed && track.start)
    stripe.cdnFlowed ||= stripe.rootSince !== undefined;
  const decision = decide(factsOf(e, track, number));
  stripe.decision = decision;
  if (!decision.keepPrevious) stripe.previous = undefined;
  stripe.previousRoot &&= decision.root;
  if (decision.root && stripe.rootSince === undefined) {
    stripe.rootSince = e.now;
    stripe.cdnFlowed = false;
  } else if (!decision.root) {
    stripe.rootSince = undefined;
  }
  resubscribe(e, track, number);
  tellChildren(e, track, number);
}

function factsOf(e: RelayEngine, track: Track, number: number): Facts {
  const stripe = track.stripe(number);
  const candidate = (source: Source | undefined) => {
    const peer = peerOf(source);
    return peer === undefined ? undefined : candidateOf(e, stripe, peer);
  };
  const standby = candidate(stripe.assigned.standby);
  return {
    assigned: stripe.assigned.source,
    source: candidate(stripe.assigned.source),
    standby: standby && {
      ...standby,
      flowed: standby.flowed || isSettled(e, track, number, standby.peer),
    },
    previous: stripe.previous === undefined ? undefined : candidateOf(e, stripe, stripe.previous),
    previousRoot: stripe.previousRoot,
    cdnFlowed: stripe.cdnFlowed,
  };
}

function isSettled(e: RelayEngine, track: Track, number: number, peer: string): boolean {
  const since = track.stripe(number).subscribed.get(peer)?.since;
  const misses = (key: ObjectKey) => (e.ring.get(key)?.share(number).missing ?? 0) > 0;
  const idle = track.index !== undefined && !e.ring.wantedOf(track.index).some(misses);
  return since !== undefined && e.now >= since + SETTLING && idle && !track.isOverdue(e.now);
}

function candidateOf(e: RelayEngine, stripe: Stripe, peer: string): Candidate {
  return {
    peer,
    condition: conditionOf(e, stripe, peer),
    repairing: stripe.repairingPeers.has(peer),
    flowed: stripe.subscribed.get(peer)?.flowed ?? false,
  };
}

function conditionOf(e: RelayEngine, stripe: Stripe, peer: string): Condition {
  const repairs = stripe.repairingPeers.get(peer);
  const link = e.links.get(peer);
  if (stripe.refused.has(peer) || (repairs && e.now >= repairs.until) || !link) return "gone";
  const opening = e.now < Math.max(link.since, stripe.assignedAt) + OPEN_TIMEOUT;
  if (link.phase === "up") {
    if (!link.greeted) return opening ? "opening" : "gone";
    return ({ alive: "usable", silent: "silent", dead: "gone" } as const)[link.health(e.now)];
  }
  const first = link.phase === "opening" && !link.wasUp && link.attempts === 0;
  return first && opening ? "opening" : "gone";
}

function resubscribe(e: RelayEngine, track: Track, number: number): void {
  const { index } = track;
  if (index === undefined) return;
  const stripe = track.stripe(number);
  const wanted = stripe.decision.subscribe;
  for (const [peer] of inOrder(stripe.subscribed)) {
    if (wanted.includes(peer)) continue;
    stripe.subscribed.delete(peer);
    stripe.depths.delete(peer);
    sendUnsubscribe(e, peer, index, number);
  }
  for (const peer of wanted)
    if (
      e.links.get(peer)?.isReady &&
      !stripe.subscribed.has(peer) &&
      !track.heldUpTo &&
      !isStarting(e, track)
    )
      subscribe(e, track, index, number, peer);
}

function dropStale(e: RelayEngine, track: Track): void {
  if (track.index === undefined) return;
  const stale = track.stale;
  track.stale = [];
  for (const { peer, stripe } of stale)
    if (!track.stripes[stripe]?.subscribed.has(peer)) sendUnsubscribe(e, peer, track.index, stripe);
}

/**
 * Renews a subscription, from the first missing chunk on. What the source delivered before still
 * counts.
 */
export function subscribeAnew(
  e: RelayEngine,
  track: Track,
  index: number,
  number: number,
  peer: string,
): void {
  const { subscribed } = track.stripe(number);
  const before = subscribed.get(peer);
  subscribe(e, track, index, number, peer);
  const anew = subscribed.get(peer);
  if (before && anew)
    [anew.flowed, anew.continued, anew.resumed] = [before.flowed, before.continued, before.resumed];
}

function subscribe(
  e: RelayEngine,
  track: Track,
  index: number,
  number: number,
  peer: string,
): void {
  const cursor = cursorOf(e, track, index, number);
  const stripe = track.stripe(number);
  stripe.subscribed.set(peer, {
    since: e.now,
    resumed: e.now,
    from: cursor?.object,
    stated: undefined,
    flowed: false,
    continued: track.stale.some((stale) => stale.peer === peer && stale.flowing),
  });
  stripe.begun = e.now;
  const [stripes, { forwards }] = [track.stripes.length, stripe];
  send(e, peer, { type: "subscribe", track: index, stripe: number, stripes, cursor, forwards });
  if (!cursor) return;
  let cancels = 0;
  for (const object of e.ring.ofTrack(index)) {
    if (compareKeys(object.key, cursor.object) < 0) continue;
    for (const [first, count] of object.hadRuns(number)) {
      send(e, peer, { type: "cancel", object: object.key, first, count });
      cancels += 1;
    }
    if (cancels >= MAX_CANCELS) return;
  }
}

/** Renews the subscriptions after a bypass, to continue behind what the player has read. */
export function moveOn(e: RelayEngine, track: Track): void {
  subscribeAgain(e, track, () => true);
}

/** Renews subscriptions that have no cursor, so that all stripes begin at the same object. */
export function align(e: RelayEngine, track: Track): void {
  if (track.stripes.length > 1)
    subscribeAgain(e, track, (subscribed) => subscribed.from === undefined);
}

function subscribeAgain(
  e: RelayEngine,
  track: Track,
  which: (subscribed: Subscribed) => boolean,
): void {
  const { index } = track;
  if (index === undefined) return;
  for (const [number, stripe] of track.stripes.entries())
    for (const [peer] of inOrder(stripe.subscribed).filter(([, subscribed]) => which(subscribed)))
      subscribe(e, track, index, number, peer);
}

/** Returns the position of the stripe's first chunk that is neither held nor being read. */
function cursorOf(e: RelayEngine, track: Track, index: number, stripe: number): Cursor | undefined {
  if (!track.start) return undefined;
  for (const key of e.ring.wantedOf(index)) {
    const object = e.ring.get(key);
    if (!object || compareKeys(key, track.start) < 0) continue;
    const [chunk] = object.unread(stripe);
    if (chunk !== undefined) return { object: key, chunk };
  }
  const { newest } = track;
  return newest && { object: behind(newest), chunk: 0 };
}

export function sendUnsubscribe(e: RelayEngine, peer: string, track: number, stripe: number): void {
  send(e, peer, { type: "unsubscribe", track, stripe });
}

function tellChildren(e: RelayEngine, track: Track, number: number): void {
  const stripe = track.stripe(number);
  const sent = { repairing: stripe.decision.repairing, depth: stripe.depth };
  const isNews = sent.repairing !== stripe.sent.repairing || sent.depth !== stripe.sent.depth;
  if (track.index === undefined || !isNews) return;
  stripe.sent = sent;
  for (const [peer, link] of inOrder(e.links)) {
    if (!link.isReady) continue;
    for (const s of [...link.downstream.subscriptions])
      if (s.track === track.index && s.stripe % track.stripes.length === number)
        sendUpstream(e, peer, track.index, s.stripe, sent);
  }
}

export function sendUpstream(
  e: RelayEngine,
  peer: string,
  track: number,
  stripe: number,
  { repairing, depth }: SentUpstream,
): void {
  const expectedMs = repairing ? EXPECTED_REPAIR : 0;
  send(e, peer, { type: "upstream", track, stripe, repairing, expectedMs, depth });
}

/** Opens the signer's feed for a root, or if no parent sends statements. Otherwise closes it. */
export function tendFeed(e: RelayEngine): void {
  const needs = (track: Track) => {
    const decisions = track.stripes.map((stripe) => stripe.decision);
    const patient = decisions.every((decision) => decision.patient);
    const unheard =
      track.isOverdue(e.now) || !track.stripes.some((stripe) => stripe.deliversStatements);
    return decisions.some((decision) => decision.root) || track.bypass || (unheard && !patient);
  };
  // On a slow line, the first of the feed's statements would end the need for the newer ones.
  const isCatchingUp = e.feed.open && !e.feed.caughtUp;
  const wanted =
    e.incarnation !== undefined && (isCatchingUp || e.tracks.length === 0 || e.tracks.some(needs));
  if (wanted === e.feed.wanted) return;
  Object.assign(e.feed, { wanted, open: false, caughtUp: false });
  if (!wanted) clearSpare(e);
  e.commands.push({ type: wanted ? "open_feed" : "close_feed" });
}
