/**
 * Sends statements and chunks to children. All children share one ring and one pacer. Statements
 * that are new do not wait for it.
 *
 * Invariant: a slow child does not delay the others.
 */
import { MAX_FRAMES, RATED, RESERVES } from "../constants/core/engine/serving.js";
import { DATA_HEADER_LENGTH } from "../constants/core/frame.js";
import { CHUNK_SIZE } from "../constants/media/limits.js";
import { isInParts } from "../media/object.js";
import type { SignedStatement } from "../media/statement.js";
import { isReading } from "./fetching.js";
import { encodeFrame, encodePing } from "./frame.js";
import type { Link } from "./link.js";
import { flushOutbox, isInLan, send } from "./links.js";
import type { RelayEngine } from "./relay_engine.js";
import { newestRead } from "./reports.js";
import type { Track } from "./track.js";
import { inOrder } from "./types.js";

/**
 * Tells the uplink what one child of the tracks without stripes needs.
 *
 * A track keeps its last rate while its objects are unread. Otherwise nobody would claim enough to
 * share it, and so the signer would never read it again.
 */
export function updateNeededUpload(e: RelayEngine): void {
  let bps = 0;
  for (const track of e.tracks) {
    if (track.index === undefined) continue;
    const { bytes, ms } = newestRead(e, track.index, RATED);
    if (ms > 0)
      track.copyBps = Math.floor((bytes * 8_000 * (isInParts(track.index) ? 2 : 1.5)) / ms);
    if (track.stripes.length === 1) bps += track.copyBps;
  }
  e.uplink.need(bps, e.now);
}

export function pump(e: RelayEngine): void {
  e.uplink.forgetWaiting();
  const peers = inOrder(e.links)
    .filter(([, it]) => !it.downstream.isIdle || it.outbox.length > 0 || it.sending)
    .map(([peer]) => peer);
  for (const peer of peers) {
    flushOutbox(e, peer);
    sendStatements(e, peer);
  }
  const pauses = e.tracks.some((track) => needsUplink(e, track));
  const served = peers.filter((peer) => serves(e, peer) && (!pauses || isInLan(e, peer)));
  for (const rank of [0, 1, 2, 3, 4]) {
    const queue = served.filter((peer) => rankOf(e, peer) === rank);
    if (!serveInTurn(e, queue)) return;
  }
}

/** Whether data in a slow uplink would delay the acknowledgements for what the player needs soon. */
function needsUplink(e: RelayEngine, track: Track): boolean {
  const { uplink, ring, now } = e;
  if (uplink.isSlow && track.isPressed) return true;
  // At a full origin, no buffer fills until the untried uplinks take part.
  if (e.mesh.cdn !== "open") return false;
  if (!uplink.isUnproven || track.isInParts || track.index === undefined) return false;
  return (
    ring.wantedOf(track.index).length > 0 &&
    track.buffer(now) < track.relayTime &&
    // Viewers who all wait for each other would otherwise never send anything.
    (isReading(e) || [...e.links.values()].some(({ pace }) => now <= pace.dataAt + track.patience))
  );
}

/**
 * Returns a peer's place in the order of serving. Children that play parts come first, because they
 * are near live. Peers that only request repairs come last: otherwise one late child could make
 * other children late, which would then request repairs too.
 */
function rankOf(e: RelayEngine, peer: string): number {
  const subscriptions = e.links.get(peer)?.downstream.subscriptions ?? [];
  if (subscriptions.some(({ track }) => isInParts(track))) return 0;
  // What is late for such a child is late for all peers below it.
  if (subscriptions.some(({ forwards }) => forwards)) return 1;
  if (depends(e, peer)) return 2;
  // Viewers behind live come after all live ones.
  const key = e.links.get(peer)?.downstream.firstRequest;
  const age = e.now - ((key && e.ring.get(key))?.arrived ?? e.now);
  return e.tracks.every((it) => !it.shift && age > it.holdBack) ? 4 : 3;
}

/** Whether a child receives a track from this peer, by assignment or by subscription. */
export const depends = (e: RelayEngine, peer: string): boolean =>
  !!e.links.get(peer)?.downstream.subscriptions.length ||
  [...e.stripeChildren.values()].includes(peer);

/**
 * Sends a chunk to each of these children in turn, because a child can only pass on a complete one.
 * Returns whether the uplink has capacity left.
 */
function serveInTurn(e: RelayEngine, children: readonly string[]): boolean {
  const next = children.findIndex(
    (peer) => peer > e.served || (peer === e.served && isAmidChunk(e, peer)),
  );
  let turn = next < 0 ? children.length : next;
  let idle = 0;
  for (let frames = 0; frames < MAX_FRAMES; frames++) {
    const peer = children[turn % children.length];
    if (idle >= children.length || peer === undefined) return true;
    if (!hasDataFor(e, peer)) {
      idle += 1;
      turn += 1;
    } else if (e.uplink.isReady(e.now)) {
      idle = 0;
      probeUplink(e);
      if (e.links.get(peer)?.sending) sendFragment(e, peer);
      else sendEarlierStatements(e, peer);
      e.served = peer;
      if (!isAmidChunk(e, peer)) turn += 1;
    } else {
      if (e.uplink.pausedUntil) probeUplink(e);
      return false;
    }
  }
  // There is more to send. Continue at the next event, which is scheduled at once.
  e.nextTick = e.now;
  return false;
}

/** Whether a child has received only a part of a chunk. */
function isAmidChunk(e: RelayEngine, peer: string): boolean {
  return (e.links.get(peer)?.sending?.offset ?? 0) > 0;
}

/** Pings a neighbour before the next message is sent, if this is due. */
function probeUplink(e: RelayEngine): void {
  if (!e.uplink.wantsPing(e.now)) return;
  const neighbours = inOrder(e.links).filter(
    ([, link]) => link.isReady && link.health(e.now) === "alive",
  );
  const peer = e.uplink.turn(neighbours);
  if (peer === undefined) return;
  e.uplink.begin(e.cdnSpeed.bps, e.now);
  // Only a second neighbour can show that a late answer was the first one's fault.
  const rtt = neighbours.length > 1 ? e.links.get(peer)?.liveness.rtt : undefined;
  const nonce = e.uplink.ping(rtt, e.now);
  e.links.get(peer)?.liveness.expect(e.now);
  e.commands.push({ type: "send_ping", peer, bytes: encodePing({ type: "ping", nonce }) });
}

export function serves(e: RelayEngine, peer: string): boolean {
  const isAllowed = e.mesh.servesAll || e.children.has(peer) || e.mesh.takers.includes(peer);
  const link = e.links.get(peer);
  return link !== undefined && link.isReady && (isAllowed || link.closingAt !== undefined);
}

function hasDataFor(e: RelayEngine, peer: string): boolean {
  const limit = Math.min(e.config.linkLimitBytes - RESERVES[0], e.uplink.mostInFlight);
  for (;;) {
    const link = e.links.get(peer);
    if (!link) return false;
    const { sending } = link;
    if (sending) {
      const length =
        Math.min(sending.bytes.length - sending.offset, e.uplink.fragment) + DATA_HEADER_LENGTH;
      return link.inFlight === 0 || link.inFlight + length <= limit;
    }
    const earlier = link.downstream.earlier(e.ring);
    if (earlier)
      return link.inFlight === 0 || link.inFlight + earlier.signed.encoded.length <= limit;
    // A statement must be sent before the data that it describes.
    if (isBehindOnStatements(e, peer) || link.inFlight > limit) return false;
    const next = link.downstream.next(e.ring, e.now);
    if (!next) return false;
    const held = e.ring.get(next.object);
    if (next.type === "chunk") {
      const bytes = held?.chunk(next.chunk);
      if (!bytes) return false;
      const { object, chunk, stripe } = next;
      link.sending = { next, object, chunk, stripe, bytes, offset: 0 };
    } else {
      link.downstream.sent(next);
      if (next.type === "unavailable") send(e, peer, { type: "unavailable", object: next.object });
      else if (held) sendStatement(e, peer, held.signed);
    }
  }
}

function sendFragment(e: RelayEngine, peer: string): void {
  const link = e.links.get(peer);
  const sending = link?.sending;
  if (!link || !sending) return;
  const { object, chunk, offset, stripe } = sending;
  const end = Math.min(sending.bytes.length, offset + e.uplink.fragment);
  const part = sending.bytes.subarray(offset, end);
  const bytes = encodeFrame({ type: "data", object, chunk, offset, stripe, bytes: part });
  link.inFlight += bytes.length;
  e.uplink.take(bytes.length, e.now);
  e.counters.bytesToPeers += end - offset;
  if (end < sending.bytes.length) {
    sending.offset = end;
  } else {
    link.sending = undefined;
    link.downstream.sent(sending.next);
  }
  e.commands.push({ type: "send_frame", peer, bytes });
}

/** Whether a child lacks a statement that was to be sent at once, because its link had no room. */
function isBehindOnStatements(e: RelayEngine, peer: string): boolean {
  const cursors = e.links.get(peer)?.downstream.statements ?? [];
  return cursors.some((cursor) => {
    const log = e.trackOf(cursor.track)?.log;
    return log && cursor.later(log) !== undefined;
  });
}

/** Sends the statements that arrived since a child subscribed, while the link has room. */
function sendStatements(e: RelayEngine, peer: string): void {
  const limit = e.config.linkLimitBytes - RESERVES[1];
  const link = e.links.get(peer);
  if (!link || !serves(e, peer)) return;
  for (const cursor of link.downstream.statements) {
    const log = e.trackOf(cursor.track)?.log;
    if (!log || cursor.earlier(e.ring)) continue;
    for (let later = cursor.later(log); later; later = cursor.later(log)) {
      if (link.inFlight > 0 && link.inFlight + later.signed.encoded.length > limit) break;
      cursor.sentLater(later.next);
      pushStatement(e, peer, link, later.signed);
    }
  }
  // What has just arrived counts as earlier for a subscription that starts now.
  link.downstream.start(e.ring);
}

/**
 * Sends descriptors that this peer had before the child subscribed, up to the size of a fragment.
 * The first one must have room on the link.
 */
function sendEarlierStatements(e: RelayEngine, peer: string): void {
  const limit = e.config.linkLimitBytes - RESERVES[0];
  const link = e.links.get(peer);
  if (!link) return;
  let sent = 0;
  for (let it = link.downstream.earlier(e.ring); it; it = link.downstream.earlier(e.ring)) {
    const { length } = it.signed.encoded;
    if (sent > 0 && (sent + length > e.uplink.fragment || link.inFlight + length > limit)) return;
    sent += length;
    link.downstream.sentEarlier(it, e.ring);
    pushStatement(e, peer, link, it.signed);
  }
  // Those that arrived in the meantime have waited for these.
  sendStatements(e, peer);
}

function pushStatement(e: RelayEngine, peer: string, link: Link, signed: SignedStatement): void {
  for (const bytes of statementFrames(signed)) {
    link.inFlight += bytes.length;
    e.uplink.take(bytes.length, e.now);
    e.commands.push({ type: "send_frame", peer, bytes });
  }
}

export function sendStatement(e: RelayEngine, peer: string, statement: SignedStatement): void {
  const link = e.links.get(peer);
  if (!link) return;
  for (const bytes of statementFrames(statement)) {
    e.uplink.take(bytes.length, e.now);
    link.outbox.push(bytes);
  }
  flushOutbox(e, peer);
}

function statementFrames({ encoded }: SignedStatement): Uint8Array<ArrayBuffer>[] {
  const frames = [];
  for (let offset = 0; offset < encoded.length; offset += CHUNK_SIZE) {
    const bytes = encoded.subarray(offset, offset + CHUNK_SIZE);
    frames.push(encodeFrame({ type: "statement", offset, total: encoded.length, bytes }));
  }
  return frames;
}
