/** Handles control frames: subscriptions, and sources that fail or lack an object. */
import type { ObjectKey } from "../media/object.js";
import type { Subscribe } from "./frame.js";
import { failLink } from "./links.js";
import { sendUpstream } from "./reflex.js";
import { childName, type RelayEngine } from "./relay_engine.js";
import { unite } from "./repair.js";
import { sendStatement } from "./serving.js";
import type { Track } from "./track.js";
import { peerOf } from "./types.js";
import { REPLANNING } from "./timing.js";

export function onSubscribe(e: RelayEngine, peer: string, subscribe: Subscribe): void {
  const track = e.trackOf(subscribe.track);
  const link = e.links.get(peer);
  if (!link) return;
  if (!link.downstream.subscribe(subscribe, track?.log.end ?? 0)) {
    failLink(e, peer, "invalid", "too many subscriptions");
    return;
  }
  if (!track) return;
  if (track.header) sendStatement(e, peer, track.header);
  const sent = track.stripes[subscribe.stripe]?.sent;
  if (sent?.repairing || sent?.depth)
    sendUpstream(e, peer, subscribe.track, subscribe.stripe, sent);
  breakCircle(e, track, peer, subscribe);
}

/**
 * Breaks a loop of two peers that take a stripe from each other, because neither would receive
 * anything. One of them must use another source: the one that was not assigned the other as its
 * source, or, if neither was, the one with the lower id.
 */
function breakCircle(e: RelayEngine, track: Track, peer: string, subscribe: Subscribe): void {
  const stripe = track.stripes[subscribe.stripe];
  if (!stripe || peerOf(stripe.assigned.source) === peer) return;
  if (track.stripes.length !== subscribe.stripes || !stripe.subscribed.has(peer)) return;
  const assignedChild = e.activeChildren.has(childName(track.name, subscribe.stripe, peer));
  if (assignedChild || e.config.peer < peer) {
    stripe.refused.set(peer, e.now + REPLANNING);
    e.dirty = true;
  }
}

/**
 * Handles what a source reports about its own source and depth. `expected` is the time in ms within
 * which it expects to finish a repair, or undefined if its source works.
 */
export function onUpstream(
  e: RelayEngine,
  peer: string,
  index: number,
  number: number,
  expected: number | undefined,
  depth: number,
): void {
  const track = e.trackOf(index);
  const stripe = track?.stripes[number];
  if (!stripe) return;
  if (stripe.subscribed.has(peer)) stripe.depths.set(peer, depth);
  const known = stripe.repairingPeers;
  if (expected !== undefined) {
    if (!known.has(peer)) known.set(peer, { since: e.now, until: e.now + expected });
  } else if (known.delete(peer)) {
    const subscribed = stripe.subscribed.get(peer);
    if (subscribed) {
      subscribed.resumed = e.now;
      stripe.begun = e.now;
      unite(e, track, number);
    }
  }
  e.dirty = true;
}

export function onUnavailable(e: RelayEngine, peer: string, key: ObjectKey): void {
  const track = e.trackOf(key.track);
  const object = e.ring.get(key);
  if (!track || object?.status !== "wanted") return;
  // A parent repeats its refusals with each subscription, so only the first one may cause another.
  const refused = [...track.stripes.keys()].filter((number) => {
    const { asked, refusedBy } = object.share(number);
    return asked?.peer === peer && !refusedBy.includes(peer);
  });
  for (const [number, stripe] of track.stripes.entries()) {
    // Record that this peer lacks the object, so that another peer is asked at once.
    const share = object.share(number);
    if (share.refusedBy.includes(peer)) continue;
    // The answer to a request says nothing about the stripes that the peer sends by itself.
    const isMeant =
      refused.length === 0
        ? track.stripes.length === 1 || stripe.isHadFrom(peer)
        : refused.includes(number);
    if (isMeant) share.refusedBy = [peer, ...share.refusedBy].slice(0, 2);
  }
  for (const number of refused) unite(e, track, number);
  e.dirty = true;
}
