/**
 * Keeps one subscription per stripe at the assigned parent, and the feed open while no parent sends
 * statements. `peer/core/src/engine/parents.rs` explains the rules.
 */
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { behind } from "../media/object.js";
import type { Subscribe } from "./frame.js";
import { failLink, isAlive, isOpening, send } from "./links.js";
import type { RelayEngine } from "./relay_engine.js";
import { sendStatement } from "./serving.js";
import { clearSpare } from "./statements.js";
import type { Track } from "./track.js";
import { inOrder } from "./types.js";

export function tendParents(e: RelayEngine, track: Track): void {
  const ready = (peer = ""): string | undefined => (e.links.get(peer)?.isReady ? peer : undefined);
  for (const [number, stripe] of track.stripes.entries()) {
    const { parent: assigned, makeBeforeBreak } = stripe.assigned;
    const kept = makeBeforeBreak && assigned ? stripe.parent : undefined;
    const isGone = assigned !== undefined && !ready(assigned) && !isOpening(e, assigned);
    const parent = ready(assigned) ?? kept;
    if (parent !== stripe.parent) unsubscribe(e, track, number);
    if (parent) subscribe(e, track, number, parent);
    const wasRoot = stripe.isRoot;
    stripe.isRoot = !parent && (wasRoot || isGone || !assigned);
    track.hasFlowed &&= wasRoot || !stripe.isRoot;
    if (track.index === undefined || stripe.sentDepth === stripe.depth) continue;
    stripe.sentDepth = stripe.depth;
    for (const [peer, { downstream }] of inOrder(e.links))
      for (const it of downstream.subscriptions)
        if (it.track === track.index && track.stripeOf(it.stripe) === stripe)
          sendDepth(e, peer, it, stripe.depth);
  }
}

/** Subscribes at a peer, unless the subscription there is up to date. */
function subscribe(e: RelayEngine, track: Track, stripe: number, peer: string): void {
  const [state, stripes] = [track.stripeOf(stripe), track.stripes.length];
  const { subscribed, forwards } = state;
  // Without a start, the parent would send a segment that the player may have.
  const waits = e.hasPlayer && !track.start && e.now < track.since + SILENT_AFTER;
  const isCurrent =
    subscribed?.stripes === stripes &&
    (subscribed.forwards === forwards || e.ring.wantedOf(track.index).length > 0);
  if (track.index === undefined || waits || isCurrent) return;
  const from = track.start && track.newest && behind(track.newest);
  const { flowed = false, depth = 0 } = subscribed ?? {};
  state.subscribed = { peer, since: e.now, from, stripes, forwards, flowed, depth };
  const cursor = from && { object: from, chunk: 0 };
  send(e, peer, { type: "subscribe", track: track.index, stripe, stripes, cursor, forwards });
}

export function unsubscribe(e: RelayEngine, track: Track, stripe: number): void {
  const { parent } = track.stripeOf(stripe);
  track.stripeOf(stripe).subscribed = undefined;
  if (parent && track.index !== undefined)
    send(e, parent, { type: "unsubscribe", track: track.index, stripe });
}

export function onSubscribe(e: RelayEngine, peer: string, frame: Subscribe): void {
  const track = e.trackOf(frame.track);
  if (!e.links.get(peer)?.downstream.subscribe(frame, track?.log.end ?? 0)) {
    failLink(e, peer, "invalid", "too many subscriptions");
    return;
  }
  if (track?.header) sendStatement(e, peer, track.header);
  const depth = track?.stripeOf(frame.stripe).sentDepth;
  if (depth) sendDepth(e, peer, frame, depth);
}

function sendDepth(
  e: RelayEngine,
  peer: string,
  { track, stripe }: Pick<Subscribe, "track" | "stripe">,
  depth: number,
): void {
  send(e, peer, { type: "upstream", track, stripe, depth });
}

/** Opens or closes the feed. Each stripe carries all statements, so one working parent is enough. */
export function tendFeed(e: RelayEngine): void {
  const needs = (track: Track): boolean => {
    const isInformed = track.start && track.stripes.some(({ parent }) => isAlive(e, parent));
    return (
      track.stripes.some((it) => it.isRoot) || !isInformed || track.bypass || track.isOverdue(e.now)
    );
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
