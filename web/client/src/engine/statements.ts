/** Handles headers and descriptors, which the feed and other peers send. */
import { compareKeys, isPlayed, type ObjectKey } from "../media/object.js";
import {
  decodeSigned,
  hashOf,
  hex,
  initOf,
  StatementError,
  type Descriptor,
  type SignedStatement,
} from "../media/statement.js";
import { endBypass } from "./bypass.js";
import { absorbUnsigned, onAnnounce } from "./fetching.js";
import { failLink } from "./links.js";
import { completeObject } from "./receive.js";
import { align } from "./reflex.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import { sendStatement } from "./serving.js";
import type { Track } from "./track.js";
import { inOrder, type FeedEvent } from "./types.js";

const MAX_VERIFIED = 4_096;
const MAX_SPARE = 1_024;

export function onFeed(e: RelayEngine, event: FeedEvent): void {
  e.dirty = true;
  switch (event.type) {
    case "opened":
      Object.assign(e.feed, { open: true, caughtUp: false });
      e.spare = [];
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
  if (index === undefined || e.trackOf(index)) remember(e, hash, about);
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
  if (!key || peer === undefined) return;
  const object = e.ring.get(key);
  for (const [number, stripe] of e.trackOf(key.track)?.stripes.entries() ?? []) {
    const subscribed = stripe.subscribed.get(peer);
    if (!subscribed) continue;
    if (!subscribed.stated || compareKeys(key, subscribed.stated) > 0) subscribed.stated = key;
    // On a track of parts, a segment's descriptor has no chunks and proves nothing about the parts.
    const lacksNothing =
      (object?.status === "complete" && object.chunkCount > 0) ||
      (isPlayed(key) && object?.share(number).missing === 0);
    if (object && lacksNothing && !subscribed.flowed) {
      subscribed.flowed = true;
      e.dirty = true;
    }
  }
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
  e.spare.push(signed);
  if (e.spare.length <= MAX_SPARE) return;
  const topics = e.spare.map(topicOf);
  // A header or an init section is needed until another one follows without media between them.
  const replaced = topics.findIndex((topic, place) => {
    const isNext = (other: number, at: number) =>
      at > place && (other === topic || other === (topic | 3));
    return topics.find(isNext) === topic;
  });
  e.spare.splice(Math.max(0, replaced), 1);
}

/**
 * Keeps the newest statements about a track that the peer leaves, in case it returns to it. The
 * feed does not repeat them while it is open.
 */
export function keepStatementsOf(e: RelayEngine, track: Track): void {
  if (!e.feed.open) return;
  if (track.header) keepSpare(e, track.header);
  const { newest } = track;
  if (!newest) return;
  const first = e.ring.firstListed({ ...newest, part: 0 });
  const recent = e.ring
    .ofTrack(newest.track)
    .filter(({ key }) => key.kind !== "init" && compareKeys(key, first) >= 0);
  const inits = new Set(
    recent.map(({ descriptor }) => {
      const init = initOf(descriptor);
      return init && e.ring.get(init);
    }),
  );
  for (const object of [...inits, ...recent]) if (object) keepSpare(e, object.signed);
}

/** Returns a number for the header, the init sections or the media of a statement's track. */
function topicOf({ statement }: SignedStatement): number {
  if (statement.type === "object")
    return statement.key.track * 4 + (statement.key.kind === "init" ? 1 : 3);
  return statement.type === "track" ? statement.track * 4 : -1;
}

export function takeSpare(e: RelayEngine): void {
  const { spare } = e;
  const { caughtUp } = e.feed;
  // These statements are old. No track may start before the newest of them is known.
  e.feed.caughtUp = false;
  e.spare = [];
  for (const signed of spare) takeStatement(e, signed);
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
  const inserted = e.ring.insert(descriptor, signed, track.stripes.length, e.now);
  if (inserted === "conflict") e.counters.conflictingStatements += 1;
  if (inserted !== "new") return;
  track.log.push(signed);
  if (isPlayed(key) && (!track.newest || compareKeys(key, track.newest) > 0)) {
    track.newest = key;
    endBypass(e, track, key, descriptor.durationMs);
    track.rhythm.note(descriptor.durationMs, e.now);
  }
  // A parent may fill a gap that the feed has left, long after the player has passed it.
  const isPast = isPlayed(key) && track.isListed(key) === false;
  if (track.isWanted(key) && !isPast) admit(e, track, key);
  // On a new channel the feed catches up before any object exists. The first one starts the track.
  else if (e.feed.caughtUp) startAtNewest(e, track);
  if (track.unsigned.get(key)) {
    begin(e, track, key);
    absorbUnsigned(e, track, key);
  }
}

/** Lists an object that the player will need, and requests it together with its init section. */
function admit(e: RelayEngine, track: Track, key: ObjectKey): void {
  const object = e.ring.get(key);
  if (!object) return;
  const { descriptor } = object;
  list(e, object);
  if (isPlayed(key)) {
    track.playout.resume(track.holdBack / 2, e.now);
    track.playout.append(key, descriptor.durationMs);
    if (track.isInParts) track.playout.catchUp(track.holdBack, e.now);
  }
  begin(e, track, key);
  // The object may already be complete, if it was read before it was signed.
  if (object.status !== "wanted" && isPlayed(key) && !track.unsigned.get(key))
    track.playout.makeAvailable(key, e.now);
  const init = initOf(descriptor);
  if (init) begin(e, track, init);
}

function begin(e: RelayEngine, track: Track, key: ObjectKey): void {
  if (e.ring.want(key) && e.ring.get(key)?.status === "complete") completeObject(e, track, key);
}

export function startAtNewest(e: RelayEngine, track: Track): void {
  const { newest } = track;
  if (!newest || track.start) return;
  // Start at the first part of a segment: a part in the middle is of no use on its own.
  const start = { ...newest, part: 0 };
  startAt(e, track, start);
  const hasEarlier = e.ring.firstListed(start).sequence + 1n < start.sequence;
  if (hasEarlier && e.counters.objectsCompleted === 0) track.offeredAt = e.now;
  const object = e.ring.get(newest);
  const init = object && initOf(object.descriptor);
  const first = e.ring
    .ofTrack(newest.track)
    .filter(({ key }) => compareKeys(key, start) >= 0 && compareKeys(key, newest) <= 0);
  // Playback must begin at once: mark the first objects as needed, so that the CDN provides them
  // unless a peer is sending them.
  for (const one of [...first, init && e.ring.get(init)]) if (one) one.playerWaits = e.now;
}

export function startAt(e: RelayEngine, track: Track, start: ObjectKey): void {
  track.start = start;
  const segments = e.ring.ofTrack(start.track).filter((object) => object.key.kind !== "init");
  const first = e.ring.firstListed(start);
  for (const object of segments.filter(({ key }) => compareKeys(key, first) >= 0)) {
    const init = initOf(object.descriptor);
    const held = init && e.ring.get(init);
    if (held) list(e, held);
    if (compareKeys(object.key, start) >= 0) admit(e, track, object.key);
    else list(e, object);
  }
  track.playout.start(track.holdBack, e.now);
  align(e, track);
}

/**
 * Publishes an object's descriptor, and the chunks that arrived before it was listed. Does nothing
 * if the player gets the object in parts.
 */
function list(e: RelayEngine, object: RingObject): void {
  if (e.partsOf(object.key.track)) return;
  const isNew = !object.listed;
  object.listed = true;
  e.publish({ type: "listed", descriptor: object.descriptor });
  if (!isNew || object.isSilent) return;
  for (let index = 0; index < object.chunkCount; index++) {
    const bytes = object.chunk(index);
    if (bytes) e.publish({ type: "chunk", object: object.key, index, bytes });
  }
  if (object.status === "complete")
    e.publish({ type: "complete", object: object.key, at: e.now, from: object.from() });
}

/**
 * Handles a request of the player for a listed object. If it is not held, it is
 * fetched, verified and published.
 */
export function onPlayerWants(e: RelayEngine, key: ObjectKey, within = Infinity): void {
  const track = e.trackOf(key.track);
  if (!track) return;
  const object = e.ring.get(key);
  if (object) [object.isAskedFor, object.neededAt] = [true, e.now + within];
  const init = object && initOf(object.descriptor);
  for (const one of [init && e.ring.get(init), object, ...startWithPlayer(e, track, key)]) {
    if (!one) continue;
    // An object that is already being received arrives in time without further measures.
    const absent = one.status === "absent";
    begin(e, track, one.key);
    if (absent) one.playerWaits ??= e.now;
  }
  e.dirty = true;
}

/**
 * Moves the start of a new peer back to the segment with which its player starts. Returns the
 * segments that this adds.
 */
function startWithPlayer(e: RelayEngine, track: Track, key: ObjectKey): RingObject[] {
  if (!isPlayed(key)) return [];
  const { asked, start, newest } = track;
  track.asked = key;
  if (asked || track.treeFlowed || !start || !newest || compareKeys(key, start) >= 0) return [];
  if (compareKeys(key, e.ring.firstListed({ ...newest, part: 0 })) < 0) return [];
  const earlier = e.ring
    .ofTrack(key.track)
    .filter(
      ({ key: one }) => isPlayed(one) && compareKeys(one, key) >= 0 && compareKeys(one, start) < 0,
    );
  track.start = key;
  for (const stripe of track.stripes) stripe.needsRenewal = true;
  for (const { descriptor } of [...earlier].reverse())
    track.playout.startEarlier(descriptor.key, descriptor.durationMs, e.now);
  return earlier;
}
