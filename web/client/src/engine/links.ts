/** Opens, monitors and closes the links to neighbours. */
import { MAX_OUTBOX, OPEN_TIMEOUT, RETRY } from "../constants/core/engine/links.js";
import { VERSIONS } from "../constants/core/frame.js";
import {
  DEAD_AFTER,
  PING_AFTER,
  PING_AGAIN_AFTER,
  SILENT_AFTER,
} from "../constants/core/liveness.js";
import { REPLANNING, SEPARATION } from "../constants/core/timing.js";
import { renewFetches } from "./fetching.js";
import {
  decodePing,
  encodeFrame,
  encodePing,
  FrameError,
  type Frame,
  type Hello,
} from "./frame.js";
import { Link } from "./link.js";
import { Liveness } from "./liveness.js";
import type { RelayEngine } from "./relay_engine.js";
import { sendStatement } from "./serving.js";
import type { Track } from "./track.js";
import { inOrder, type LinkSide, type LinkState } from "./types.js";
import { timed } from "./uplink.js";

export function syncLinks(e: RelayEngine): void {
  const wanted = wantedLinks(e);
  for (const [peer] of inOrder(e.links)) if (!wanted.has(peer)) closeUnwanted(e, peer);
  for (const [peer, side] of inOrder(wanted)) {
    const link = e.links.get(peer);
    if (!link) {
      openLink(e, peer, side);
      continue;
    }
    link.closingAt = undefined;
    if (link.side !== side && link.phase !== "up") {
      e.commands.push({ type: "disconnect", peer });
      openLink(e, peer, side);
    }
  }
}

function wantedLinks(e: RelayEngine): Map<string, LinkSide> {
  // A new link costs much more than an open one.
  const affordable = (peer: string): boolean => !e.overload.lag.isStrained || e.links.has(peer);
  const takers = [...e.children, ...e.mesh.takers];
  const wanted = new Map<string, LinkSide>(takers.map((peer) => [peer, "await"]));
  const parents = e.tracks.flatMap((track) => track.stripes.flatMap((stripe) => stripe.peers()));
  for (const peer of [...parents, ...e.mesh.suppliers.filter(affordable)])
    if (!wanted.has(peer) || e.config.peer < peer) wanted.set(peer, "offer");
  wanted.delete(e.config.peer);
  for (const peer of e.separated.keys()) wanted.delete(peer);
  if (e.now < e.overload.aloneUntil) wanted.clear();
  return wanted;
}

function openLink(e: RelayEngine, peer: string, side: LinkSide): void {
  e.links.set(peer, new Link(side, e.now));
  e.commands.push({ type: "connect", peer, side });
}

function closeUnwanted(e: RelayEngine, peer: string): void {
  const link = e.links.get(peer);
  if (!link) return;
  const inUse = link.downstream.subscriptions.length > 0 && e.now >= e.overload.aloneUntil;
  link.closingAt ??= inUse ? e.now + REPLANNING : e.now;
  if (inUse && e.now < link.closingAt) return;
  if (link.phase === "up") {
    send(e, peer, { type: "bye", reason: "not needed any more" });
    reportLink(e, peer, "closed", "no longer assigned");
  }
  forgetLink(e, peer);
  e.links.delete(peer);
  e.commands.push({ type: "disconnect", peer });
}

export function tendLinks(e: RelayEngine): void {
  for (const [peer, until] of [...e.separated]) if (e.now >= until) e.separated.delete(peer);
  const parentsIn = (tracks: readonly Track[]): (string | undefined)[] =>
    tracks
      .flatMap(({ stripes }) => stripes)
      .flatMap(({ parent, assigned }) => [parent, assigned.parent]);
  const lacksParent = parentsIn(e.tracks).some((it) => it !== undefined && !isAlive(e, it));
  // Between two segments, a parent has nothing to send.
  const parents = parentsIn(e.tracks.filter(({ due = 0 }) => e.now + PING_AFTER >= due));
  for (const [peer, link] of inOrder(e.links)) {
    const nonce = timed(e.random());
    if (link.phase === "up") {
      tendLink(e, peer, link, nonce, parents.includes(peer), lacksParent);
    } else if (link.phase !== "opening" && e.now >= link.phase.until) {
      link.reset("opening", e.now);
      e.commands.push({ type: "connect", peer, side: link.side });
    }
  }
}

function tendLink(
  e: RelayEngine,
  peer: string,
  link: Link,
  nonce: bigint,
  isParent: boolean,
  lacksParent: boolean,
): void {
  if (link.health(e.now) === "dead") {
    failLink(e, peer, "dead", "nothing was received for eight seconds");
  } else if (
    !link.greeted &&
    link.health(e.now) === "alive" &&
    e.now >= link.since + SILENT_AFTER * 2
  ) {
    // Nothing can be requested before the neighbour's Hello. If it was lost, the link is of no use.
    failLink(e, peer, "dead", "no Hello arrived in time");
  } else {
    const isSource =
      e.tracks.some((track) => track.isHadFrom(peer)) || e.mesh.suppliers.includes(peer);
    const isInUse =
      !link.greeted ||
      isParent ||
      (isSource && lacksParent) ||
      link.pace.isOwing ||
      link.inFlight > 0;
    link.liveness.setRole(isSource, isInUse, e.now);
    const bytes = link.liveness.takePing(nonce, e.now);
    if (bytes) e.commands.push({ type: "send_ping", peer, bytes });
  }
}

/**
 * Ends the links that the neighbours have given up while this peer was asleep. If it reported them as
 * dead, the planner would keep it away from these neighbours.
 */
export function closeLinksAfterSleep(e: RelayEngine): void {
  if (e.now < e.nextTick + SILENT_AFTER) return;
  const hasSleptLong = e.now >= e.nextTick + DEAD_AFTER;
  for (const [peer, link] of inOrder(e.links))
    if (hasSleptLong || (link.phase === "up" && link.health(e.now) === "dead"))
      failLink(e, peer, "closed", "this peer was asleep");
}

/** Restarts the attempts to reopen links, because offers are lost while there is no session. */
export function offerAgain(e: RelayEngine): void {
  for (const [peer, link] of inOrder(e.links)) {
    if (link.side !== "offer" || link.attempts === 0) continue;
    e.commands.push({ type: "disconnect", peer });
    link.reset({ until: e.now + RETRY[0] }, e.now);
  }
}

export function onLinkUp(e: RelayEngine, peer: string): void {
  const link = e.links.get(peer);
  if (!link) {
    // The engine has dropped this link, but the shell opened it before it
    // executed the `disconnect`.
    e.commands.push({ type: "disconnect", peer });
    return;
  }
  link.reset("up", e.now);
  link.attempts = 0;
  link.liveness = new Liveness(e.now);
  reportLink(e, peer, "up", "");
  const { peer: self, channel } = e.config;
  send(e, peer, {
    type: "hello",
    minVersion: VERSIONS[0],
    maxVersion: VERSIONS[1],
    peer: self,
    channel,
  });
  if (e.master) sendStatement(e, peer, e.master);
  e.dirty = true;
}

export function onLinkFailed(e: RelayEngine, peer: string, reason: string): void {
  if (!e.links.has(peer)) return;
  retryLink(e, peer);
  reportLink(e, peer, "failed", reason);
}

export function onLinkDown(e: RelayEngine, peer: string, reason: "closed" | "lost"): void {
  if (e.links.get(peer)?.phase !== "up") return;
  retryLink(e, peer);
  if (reason === "closed") reportLink(e, peer, "closed", "closed by the other peer");
  else reportLink(e, peer, "dead", "the connection was lost");
}

/** Closes a link because of a fault that this peer has detected. */
export function failLink(e: RelayEngine, peer: string, state: LinkState, detail: string): void {
  if (!e.links.has(peer)) return;
  e.commands.push({ type: "disconnect", peer });
  reportLink(e, peer, state, detail);
  if (state === "corrupt" || state === "invalid") {
    e.separated.set(peer, e.now + SEPARATION);
    forgetLink(e, peer);
    e.links.delete(peer);
  } else {
    retryLink(e, peer);
  }
  e.dirty = true;
}

/**
 * Schedules the next attempt for a link that has ended. {@link syncLinks}
 * removes it if it is not wanted.
 */
function retryLink(e: RelayEngine, peer: string): void {
  forgetLink(e, peer);
  const link = e.links.get(peer);
  if (!link) return;
  const pause = Math.min(RETRY[0] * 2 ** Math.min(link.attempts, 8), RETRY[1]);
  link.attempts += 1;
  if (link.side === "offer") {
    link.reset({ until: e.now + pause }, e.now);
  } else {
    // This side only waits for an offer, so it does so again at once.
    link.reset("opening", e.now);
    e.commands.push({ type: "connect", peer, side: "await" });
  }
  e.dirty = true;
}

/** Removes a peer as a source of all stripes. */
function forgetLink(e: RelayEngine, peer: string): void {
  e.ring.forgetPeer(peer);
  for (const stripe of e.tracks.flatMap((track) => track.stripes))
    if (stripe.parent === peer) stripe.subscribed = undefined;
}

export function reportLink(e: RelayEngine, peer: string, state: LinkState, detail: string): void {
  e.commands.push({ type: "report_link", peer, state, detail });
}

export function onHello(e: RelayEngine, peer: string, hello: Hello): void {
  const overlap = hello.minVersion <= VERSIONS[1] && hello.maxVersion >= VERSIONS[0];
  const link = e.links.get(peer);
  if (hello.peer !== peer || hello.channel !== e.config.channel) {
    failLink(e, peer, "invalid", "its Hello names another peer or channel");
  } else if (!overlap) {
    send(e, peer, { type: "bye", reason: "no common protocol version" });
    failLink(e, peer, "invalid", "no common protocol version");
  } else if (link) {
    link.greeted = true;
    e.dirty = true;
  }
}

export function onBye(e: RelayEngine, peer: string, reason: string): void {
  e.commands.push({ type: "disconnect", peer });
  retryLink(e, peer);
  reportLink(e, peer, "closed", reason);
}

/** Whether a neighbour probably shares this peer's line. Homes in one town can be as near. */
export const isInLan = (e: RelayEngine, peer: string): boolean =>
  !e.isAloneInLan && e.links.get(peer)?.liveness.isNear === true;

export function isAlive(e: RelayEngine, peer = ""): boolean {
  const link = e.links.get(peer);
  return link?.isReady === true && link.health(e.now) === "alive";
}

/** Whether a link is being opened for the first time, and has not taken too long. */
export function isOpening(e: RelayEngine, peer: string): boolean {
  const link = e.links.get(peer);
  return link?.attempts === 0 && !link.isReady && e.now < link.since + OPEN_TIMEOUT;
}

export const hasLiveLink = (e: RelayEngine): boolean =>
  [...e.links.values()].some((link) => link.isReady && e.now < link.liveness.heard + SILENT_AFTER);

/** Records a sign of life. If all links were silent, this peer's own line is back after an outage. */
export function hear(e: RelayEngine, link: Link): void {
  if (link.health(e.now) !== "alive") {
    e.dirty = true;
    const wasOut = !hasLiveLink(e);
    e.hadOutage ||= wasOut;
    if (wasOut) renewFetches(e, PING_AGAIN_AFTER);
  }
  link.liveness.onBytes(e.now);
}

export function onPing(e: RelayEngine, peer: string, bytes: Uint8Array): void {
  const link = e.links.get(peer);
  if (link?.phase !== "up") return;
  hear(e, link);
  try {
    const { type, nonce } = decodePing(bytes);
    if (type === "pong") {
      const since = link.liveness.unansweredSince;
      link.liveness.unansweredSince = undefined;
      if (since !== undefined) e.overload.onAnswer(e.now - since, e.now);
      const sent = link.liveness.onPong(nonce, e.now);
      if (sent !== undefined) e.uplink.onLinkPong(nonce, sent, link.shortest, e.now);
      e.uplink.onPong(nonce, link.shortest, e.now);
      // An idle peer would otherwise wake up to repeat the ping.
      e.dirty ||= !e.ring.wantsAny;
    } else if (link.controlAllowance.tryTake(1, e.now))
      e.commands.push({
        type: "send_ping",
        peer,
        bytes: encodePing({ type: "pong", nonce: e.uplink.answer(nonce, e.now) }),
      });
    else failLink(e, peer, "invalid", "too many pings");
  } catch (error) {
    if (!(error instanceof FrameError)) throw error;
    failLink(e, peer, "invalid", error.message);
  }
}

/**
 * Updates the number of bytes that wait on a link. If it falls, the neighbour has received
 * something, which proves that a child is alive. A source must prove it by sending.
 */
export function onBuffered(e: RelayEngine, peer: string, bytes: number): void {
  const link = e.links.get(peer);
  if (!link) return;
  if (bytes < link.inFlight && !link.liveness.isSource) {
    if (link.health(e.now) !== "alive") e.dirty = true;
    link.liveness.onBytes(e.now);
  }
  // Further connections help only against loss on a long path, and cost a busy device most.
  const mayHelp = !link.liveness.isNear && !e.overload.lag.isLoaded;
  if (link.onBuffered(bytes, mayHelp, e.now)) e.commands.push({ type: "add_connections", peer });
}

/** Sends a small frame at once, or as soon as the link has room. */
export function send(e: RelayEngine, peer: string, frame: Frame): void {
  const link = e.links.get(peer);
  if (link?.phase !== "up") return;
  link.outbox.push(encodeFrame(frame));
  if (link.outbox.length > MAX_OUTBOX)
    failLink(e, peer, "dead", "too many frames are waiting to be sent");
  else flushOutbox(e, peer);
}

export function flushOutbox(e: RelayEngine, peer: string): void {
  const link = e.links.get(peer);
  if (link?.phase !== "up") return;
  for (let bytes = link.outbox[0]; bytes; bytes = link.outbox[0]) {
    if (link.inFlight + bytes.length > e.config.linkLimitBytes) return;
    link.outbox.shift();
    link.inFlight += bytes.length;
    e.commands.push({ type: "send_frame", peer, bytes });
  }
}
