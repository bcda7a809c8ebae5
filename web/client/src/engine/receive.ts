/**
 * Handles the frames that neighbours send.
 *
 * Invariant: a chunk from a neighbour is verified before it is stored, published or relayed.
 */
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { chunkFault, chunkLength } from "../media/statement.js";
import { cancelFetch, isReading } from "./fetching.js";
import { decodeFrame, FrameError, type Data, type Frame } from "./frame.js";
import { failLink, hear, onBye, onHello, send } from "./links.js";
import { onSubscribe, onUnavailable, onUpstream } from "./neighbours.js";
import type { RelayEngine } from "./relay_engine.js";
import { asksForItself } from "./repair.js";
import { isPeak, judgeSource } from "./reports.js";
import type { RingObject } from "./ring_object.js";
import { timeLeft } from "./schedule.js";
import { onStatement, startAt } from "./statements.js";
import type { Track } from "./track.js";
import { peerOf } from "./types.js";

/** The longest time to wait for a source that repairs its own source, in ms. */
const MAX_REPAIR = 4_000;

/** Where a chunk came from. */
export interface Via {
  readonly how: "parent" | "standby" | "cdn" | "parts";
  readonly peer?: string;
}

export const FROM_CDN: Via = { how: "cdn" };

export function onFrame(e: RelayEngine, peer: string, bytes: Uint8Array): void {
  const link = e.links.get(peer);
  if (link?.phase !== "up") return;
  hear(e, link);
  let frame: Frame;
  try {
    frame = decodeFrame(bytes);
  } catch (error) {
    if (!(error instanceof FrameError)) throw error;
    failLink(e, peer, "invalid", error.message);
    return;
  }
  if (frame.type === "hello" && !link.greeted) {
    onHello(e, peer, frame);
  } else if (frame.type === "bye") {
    onBye(e, peer, frame.reason);
  } else if (!link.greeted) {
    failLink(e, peer, "invalid", "a frame arrived before Hello");
  } else if (frame.type === "data") {
    onData(e, peer, frame);
  } else {
    const allowed = frame.type === "statement" ? link.statementAllowance : link.controlAllowance;
    if (allowed.tryTake(1, e.now)) onControl(e, peer, frame);
    else failLink(e, peer, "invalid", "too many frames");
  }
}

function onControl(e: RelayEngine, peer: string, frame: Frame): void {
  const link = e.links.get(peer);
  if (!link) return;
  switch (frame.type) {
    case "statement": {
      const encoded = link.assembleStatement(frame);
      if (encoded === "mixed")
        failLink(e, peer, "invalid", "the parts of a statement do not fit together");
      else if (encoded) onStatement(e, encoded, peer);
      break;
    }
    case "subscribe":
      onSubscribe(e, peer, frame);
      break;
    case "unsubscribe":
      link.downstream.unsubscribe(frame.track, frame.stripe);
      break;
    case "cancel":
      link.cancel(frame.object, frame.first, frame.count);
      break;
    case "request":
      {
        const room = link.downstream.request(frame.object, frame.ranges, e.now);
        if (!room || asksForItself(e, frame.object, frame.ranges))
          send(e, peer, { type: "unavailable", object: frame.object });
      }
      break;
    case "unavailable":
      onUnavailable(e, peer, frame.object);
      break;
    case "upstream": {
      const expected = Math.min(frame.expectedMs, MAX_REPAIR);
      const repairs = frame.repairing ? expected : undefined;
      onUpstream(e, peer, frame.track, frame.stripe, repairs, frame.depth);
      break;
    }
    case "hello":
    case "data":
    case "bye":
      failLink(e, peer, "invalid", "a second Hello");
  }
}

function onData(e: RelayEngine, peer: string, data: Data): void {
  const { object: key, chunk: index, offset, bytes } = data;
  e.counters.bytesFromPeers += bytes.length;
  e.uplink.receive(bytes.length);
  if (isReading(e)) e.cdnSpeed.onBytes(bytes.length, e.now);
  const track = e.trackOf(key.track);
  if (!track) {
    onUnexpected(e, peer, bytes.length);
    return;
  }
  const number = track.stripeOf(index);
  const via = viaPeer(track, number, e.ring.get(key), peer);
  if (via.how === "standby") e.counters.bytesFromStandby += bytes.length;
  const subscribed = track.stripe(number).subscribed.get(peer);
  if (subscribed && !subscribed.flowed) {
    subscribed.flowed = true;
    e.dirty = true;
  }
  startFromData(e, track, key);
  const object = e.ring.get(key);
  if (!object) {
    onUnexpected(e, peer, bytes.length);
    return;
  }
  const whole = chunkLength(object.descriptor, index);
  if (whole === undefined) {
    failLink(e, peer, "invalid", "a chunk beyond the end of its object");
  } else if (offset + bytes.length > whole) {
    failLink(e, peer, "invalid", "a fragment beyond the end of its chunk");
  } else if (object.status !== "wanted" || object.chunk(index)) {
    e.counters.duplicateBytes += bytes.length;
    onUnexpected(e, peer, bytes.length);
  } else {
    const link = e.links.get(peer);
    if (offset === 0) e.counters.duplicateBytes += link?.assembly?.filled ?? 0;
    const assembled = link?.assembleChunk(key, index, offset, whole, bytes);
    if (assembled) onChunk(e, peer, track, key, index, assembled, via);
  }
}

/** Starts a track where the parent starts to send, if the feed has not given a start. */
function startFromData(e: RelayEngine, track: Track, key: ObjectKey): void {
  if (track.start) return;
  const start = isPlayed(key) ? key : track.newest;
  if (start && e.ring.get(start)) startAt(e, track, start);
}

function viaPeer(track: Track, number: number, object: RingObject | undefined, peer: string): Via {
  const { source, standby } = track.stripe(number).assigned;
  const helps = peerOf(standby) === peer || object?.share(number).asked?.peer === peer;
  return { how: helps && peerOf(source) !== peer ? "standby" : "parent", peer };
}

/**
 * Handles data that this peer does not need. Some chunks still arrive after a Cancel, so the link
 * is closed only if there are too many.
 */
function onUnexpected(e: RelayEngine, peer: string, length: number): void {
  const link = e.links.get(peer);
  if (link && !link.unexpectedAllowance.tryTake(length, e.now))
    failLink(e, peer, "invalid", "it sends data that was not requested");
}

function onChunk(
  e: RelayEngine,
  peer: string,
  track: Track,
  key: ObjectKey,
  index: number,
  bytes: Uint8Array,
  via: Via,
): void {
  const object = e.ring.get(key);
  if (!object) return;
  const fault = chunkFault(object.descriptor, index, bytes);
  if (fault !== undefined) {
    e.counters.corruptChunks += 1;
    failLink(e, peer, "corrupt", fault);
    return;
  }
  track.treeFlowed = true;
  accept(e, track, key, index, bytes, via);
}

/** Stores and publishes a verified chunk, and cancels it at the other sources. */
export function accept(
  e: RelayEngine,
  track: Track,
  key: ObjectKey,
  index: number,
  bytes: Uint8Array,
  via: Via,
): void {
  const object = e.ring.get(key);
  if (!object || !e.ring.store(key, index, bytes)) {
    e.counters.duplicateBytes += bytes.length;
    return;
  }
  const number = object.stripeOf(index);
  const share = object.share(number);
  share.lastChunk = e.now;
  // The bytes of parts were counted when the parts arrived.
  if (via.how !== "parts") share.from[`${via.how}Bytes`] += bytes.length;
  const complete = object.missing === 0;
  const stripe = track.stripe(number);
  if (via.peer !== undefined) stripe.onProgress(object.arrived, e.now);
  // The children must not wait for a repair while another stripe's parent delivers.
  const isHelped = via.how === "standby" && stripe.hasLostParent;
  const asRoot = via.peer === undefined && stripe.rootSince !== undefined;
  if ((asRoot || isHelped) && !stripe.cdnFlowed) {
    stripe.cdnFlowed = true;
    e.dirty = true;
  }
  if (object.listed) e.publish({ type: "chunk", object: key, index, bytes });
  cancelElsewhere(e, track, key, index, via);
  if (share.missing === 0) completeShare(e, track, number, key);
  if (complete) completeObject(e, track, key);
}

/** Sends a Cancel for a chunk to the peers that would send it too. */
function cancelElsewhere(
  e: RelayEngine,
  track: Track,
  object: ObjectKey,
  first: number,
  via: Via,
): void {
  const number = track.stripeOf(first);
  const { subscribed } = track.stripe(number);
  // If two subscriptions push the same stripe, this peer is about to end one of them.
  const pushed = via.peer !== undefined && subscribed.has(via.peer);
  const others = pushed ? [] : [...subscribed.keys()].sort();
  const asked = e.ring.get(object)?.share(number).asked?.peer;
  if (asked !== undefined && asked !== via.peer && !others.includes(asked)) others.push(asked);
  for (const peer of others) send(e, peer, { type: "cancel", object, first, count: 1 });
}

/** Updates the stripe when its share of an object is complete. */
function completeShare(e: RelayEngine, track: Track, number: number, key: ObjectKey): void {
  const object = e.ring.get(key);
  if (!object || !isPlayed(key)) return;
  for (const subscribed of track.stripe(number).subscribed.values())
    subscribed.flowed ||=
      subscribed.stated !== undefined && compareKeys(subscribed.stated, key) >= 0;
  // No parent is to blame for a line that does not carry the stream, or for a peak of the stream.
  const isCarried =
    e.cdnSpeed.transferTime(object.descriptor, e.now) <= object.descriptor.durationMs;
  if (object.playerWaits === undefined && isCarried && !isPeak(e, object))
    judgeSource(e, track, number, object.share(number).from, object.arrived);
  e.dirty = true;
}

/** Publishes an object that is complete, and cancels the requests for it. */
export function completeObject(e: RelayEngine, track: Track, key: ObjectKey): void {
  const object = e.ring.get(key);
  if (!object) return;
  object.playerWaits = undefined;
  // The player reads it. A root must count as fed, or it would never get a child.
  if (object.descriptor.isUnread)
    for (const stripe of track.stripes) stripe.cdnFlowed ||= stripe.rootSince !== undefined;
  e.counters.objectsCompleted += 1;
  for (const id of object.takeReadings()) cancelFetch(e, id);
  if (object.listed) e.publish({ type: "complete", object: key, at: e.now, from: object.from() });
  if (track.newest && sameKey(track.newest, key) && timeLeft(e, track, key) > track.reserve / 2)
    e.cdnSpeed.onRecovery();
  e.dirty = true;
}
