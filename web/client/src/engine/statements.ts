/** Handles headers and descriptors, which the feed and other peers send. */
import { MAX_SPARE, MAX_VERIFIED } from "../constants/core/engine/statements.js";
import { behind, compareKeys, isPlayed, type ObjectKey } from "../media/object.js";
import {
  decodeSigned,
  hashOf,
  hex,
  initOf,
  StatementError,
  type Descriptor,
  type SignedStatement,
} from "../media/statement.js";
import { setBypass } from "./bypass.js";
import { absorbUnsigned, onAnnounce } from "./fetching.js";
import { failLink } from "./links.js";
import { play } from "./player.js";
import { completeObject } from "./receive.js";
import type { RelayEngine } from "./relay_engine.js";
import { Ring } from "./ring.js";
import type { RingObject } from "./ring_object.js";
import { reclaim } from "./schedule.js";
import { sendStatement } from "./serving.js";
import { onLocated, takeShifted } from "./shift.js";
import type { Track } from "./track.js";
import { inOrder, type FeedEvent } from "./types.js";

export function onFeed(e: RelayEngine, event: FeedEvent): void {
  e.dirty = true;
  switch (event.type) {
    case "opened":
      Object.assign(e.feed, { open: true, caughtUp: false });
      clearSpare(e);
      break;
    case "lost":
      Object.assign(e.feed, { open: false, caughtUp: false });
      break;
    case "statement":
      onStatement(e, event.encoded, undefined);
      break;
    case "announce":
      onAnnounce(e, event.object, event.uri, event.byteRange);
      break;
    case "located":
      onLocated(e, event.object);
      break;
    case "caught_up":
      e.feed.caughtUp = true;
      for (const track of e.tracks) startAtNewest(e, track);
  }
}

export function onStatement(e: RelayEngine, encoded: Uint8Array, from: string | undefined): void {
  const hash = hex(hashOf(encoded));
  if (e.verified.has(hash)) {
    hearOf(e, e.verified.get(hash), from);
    return;
  }
  let signed: SignedStatement;
  try {
    signed = decodeSigned(encoded, e.keys);
  } catch (error) {
    if (!(error instanceof StatementError)) throw error;
    onBadStatement(e, error, from);
    return;
  }
  const { statement } = signed;
  if (statement.type === "object" && statement.isUnread && e.config.ignoresUnread) return;
  const index =
    statement.type === "object"
      ? statement.key.track
      : statement.type === "track"
        ? statement.track
        : undefined;
  const about = statement.type === "object" ? statement.key : undefined;
  // Behind live, a neighbour may still have the descriptor of a file that was replaced.
  if (from !== undefined && about && e.isShifted) return;
  if (index === undefined || e.trackOf(index)) remember(e, hash, about);
  else if (from !== undefined) return;
  takeStatement(e, signed);
  hearOf(e, about, from);
}

function remember(e: RelayEngine, hash: string, about: ObjectKey | undefined): void {
  if (e.verified.size === MAX_VERIFIED)
    for (const oldest of e.verified.keys()) {
      e.verified.delete(oldest);
      break;
    }
  e.verified.set(hash, about);
}

function hearOf(e: RelayEngine, key: ObjectKey | undefined, peer: string | undefined): void {
  if (key && peer && e.trackOf(key.track)?.hear(peer)) e.dirty = true;
}

function onBadStatement(e: RelayEngine, error: StatementError, from: string | undefined): void {
  // While keys change, a neighbour may use one that is not trusted here yet. This is no fault.
  if (error.fault === "untrusted_key") return;
  e.counters.badStatements += 1;
  // If the signature is valid, the signer is at fault or newer than this peer, not the neighbour.
  if (from === undefined || error.fault === "invalid") return;
  failLink(e, from, error.fault === "signature" ? "corrupt" : "invalid", error.message);
}

function takeStatement(e: RelayEngine, signed: SignedStatement): void {
  e.dirty = true;
  const { statement } = signed;
  if (statement.type === "master") {
    takeMaster(e, signed);
    return;
  }
  const track = e.trackOf(statement.type === "track" ? statement.track : statement.key.track);
  if (!track) keepSpare(e, signed);
  else if (statement.type === "track") takeHeader(e, track, signed);
  else if (track.shift) takeShifted(e, track, statement, signed);
  else takeDescriptor(e, track, statement, signed);
}

function takeMaster(e: RelayEngine, signed: SignedStatement): void {
  const [known, master] = [e.master?.statement, signed.statement];
  if (master.type !== "master" || (known?.type === "master" && known.revision >= master.revision))
    return;
  e.publish({ type: "header", header: master });
  e.master = signed;
  for (const track of e.tracks) track.resolve(master);
  // Include links on which no Hello has arrived yet: this peer has already sent its own.
  for (const [peer, link] of inOrder(e.links))
    if (link.phase === "up") sendStatement(e, peer, signed);
  takeSpare(e);
}

function keepSpare(e: RelayEngine, signed: SignedStatement): void {
  const { statement } = signed;
  if (statement.type === "track") e.spareHeaders.set(statement.track, signed);
  if (statement.type !== "object") return;
  e.spare.insert(statement, signed, e.now);
  e.spare.prune(statement.key.track, MAX_SPARE);
}

export function clearSpare(e: RelayEngine): void {
  e.spare = new Ring(0);
  e.spareHeaders.clear();
}

/**
 * Keeps the newest statements about a track that the peer leaves, in case it returns to it. The
 * feed does not repeat them while it is open.
 */
export function keepStatementsOf(e: RelayEngine, track: Track): void {
  if (!e.feed.open) return;
  if (track.header) keepSpare(e, track.header);
  for (const { signed } of e.ring.ofTrack(track.index ?? -1)) keepSpare(e, signed);
}

export function takeSpare(e: RelayEngine): void {
  const { caughtUp } = e.feed;
  // These statements are old. No track may start before the newest of them is known.
  e.feed.caughtUp = false;
  for (const { index = -1 } of e.tracks) {
    const kept = [e.spareHeaders.get(index), ...e.spare.ofTrack(index).map((it) => it.signed)];
    e.spareHeaders.delete(index);
    e.spare.forgetTrack(index);
    for (const signed of kept) if (signed) takeStatement(e, signed);
  }
  e.feed.caughtUp = caughtUp;
  if (caughtUp) for (const track of e.tracks) startAtNewest(e, track);
}

function takeHeader(e: RelayEngine, track: Track, signed: SignedStatement): void {
  const [known, header] = [track.trackHeader, signed.statement];
  if (header.type !== "track") return;
  const newer =
    !known ||
    header.epoch > known.epoch ||
    (header.epoch === known.epoch &&
      (header.fromSequence > known.fromSequence ||
        (header.fromSequence === known.fromSequence &&
          header.endSequence !== undefined &&
          known.endSequence === undefined)));
  if (!newer) return;
  track.header = signed;
  track.differs = false;
  track.log.push(signed);
  e.publish({ type: "header", header });
}

function takeDescriptor(
  e: RelayEngine,
  track: Track,
  descriptor: Descriptor,
  signed: SignedStatement,
): void {
  const { key } = descriptor;
  const inserted = e.ring.insert(descriptor, signed, e.now);
  if (inserted === "conflict") e.counters.conflictingStatements += 1;
  const object = e.ring.get(key);
  if (inserted !== "new" || !object) return;
  track.log.push(signed);
  place(e, track, object);
  if (track.start || track.bypass) list(e, object);
  // A parent may fill a gap that the feed has left, long after the player has passed it.
  const isPast = isPlayed(key) && track.isListed(key) === false;
  if (track.isWanted(key) && !isPast) admit(e, track, object);
  // On a new channel the feed catches up before any object exists. The first one starts the track.
  else if (e.feed.caughtUp) startAtNewest(e, track);
  if (track.start && object.status === "absent") reclaim(e, track, object);
  if (track.unsigned.get(key)) {
    begin(e, track, key);
    absorbUnsigned(e, track, key);
  }
}

/** Puts a new object on its track's timeline. */
function place(e: RelayEngine, track: Track, object: RingObject): void {
  const { key, durationMs } = object.descriptor;
  object.position = e.ring.after(key)?.position ?? track.playout.end;
  if (!isPlayed(key)) return;
  if (compareKeys(track.newest ?? key, key) > 0) {
    object.position -= durationMs;
    return;
  }
  track.newest = key;
  track.rhythm.note(durationMs, e.now);
  track.playout.append(durationMs, track.holdBack, e.now);
  if (track.isInParts) track.playout.catchUp(object.position, track.holdBack, e.now);
  if (track.bypass && track.playout.position(e.now) !== undefined) setBypass(e, track, false);
  if (track.bypass) [track.start, track.resumesAt] = [behind(key), e.now + durationMs / 2];
}

/** Starts to receive an object. A player asks for the init section if it lacks it. */
function admit(e: RelayEngine, track: Track, { key, descriptor }: RingObject): void {
  begin(e, track, key);
  const init = initOf(descriptor);
  if (init && !e.hasPlayer) begin(e, track, init);
}

export function begin(e: RelayEngine, track: Track, key: ObjectKey): void {
  const object = e.ring.get(key);
  if (!object || !e.ring.want(key)) return;
  object.wantedAt = e.now;
  if (object.status === "complete") completeObject(e, track, object);
}

export function startAtNewest(e: RelayEngine, track: Track): void {
  const { newest } = track;
  if (!newest || track.start) return;
  // A player may have the newest object. Without one, a part in the middle of a segment is of no use.
  const start = e.hasPlayer ? behind(newest) : { ...newest, part: 0 };
  startAt(e, track, start);
  if (e.hasPlayer) return;
  const object = e.ring.get(newest);
  const init = object && initOf(object.descriptor);
  const first = e.ring
    .ofTrack(newest.track)
    .filter(({ key }) => compareKeys(key, start) >= 0 && compareKeys(key, newest) <= 0);
  // Playback must start quickly.
  for (const one of [...first, init && e.ring.get(init)]) if (one) one.neededAt = e.now;
}

export function startAt(e: RelayEngine, track: Track, start: ObjectKey): void {
  track.start = start;
  for (const object of e.ring.ofTrack(start.track)) {
    list(e, object);
    if (track.isWanted(object.key)) admit(e, track, object);
  }
  track.playout.start(track.holdBack, e.now);
  play(e, track);
}

/**
 * Publishes an object's descriptor, and the chunks that arrived before it was listed. Does nothing
 * if the player gets the object in parts.
 */
export function list(e: RelayEngine, object: RingObject): void {
  if (e.partsOf(object.key.track) || object.listed) return;
  object.listed = true;
  e.publish({ type: "listed", descriptor: object.descriptor });
  for (let index = 0; index < object.chunkCount; index++) {
    const bytes = object.chunk(index);
    if (bytes) e.publish({ type: "chunk", object: object.key, index, bytes });
  }
  if (object.status === "complete")
    e.publish({ type: "complete", object: object.key, at: e.now, from: object.from });
}
