/**
 * Handles the frames that neighbours send.
 *
 * Invariant: a chunk from a neighbour is verified before it is stored, published or relayed.
 */
import { isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { chunkFault, chunkLength } from "../media/statement.js";
import { cancelFetches, isReading } from "./fetching.js";
import { decodeFrame, FrameError, type Data, type Frame } from "./frame.js";
import { whenHashed } from "./hashing.js";
import { failLink, hear, onBye, onHello, send } from "./links.js";
import { advertise, onHave, onUnavailable } from "./offers.js";
import { onSubscribe } from "./parents.js";
import type { RelayEngine } from "./relay_engine.js";
import { judgeParents } from "./reports.js";
import { OPEN, PUSHED, type RingObject } from "./ring_object.js";
import { reclaim } from "./schedule.js";
import { CDN } from "./scheduler/choice.js";
import { onStatement, startAt } from "./statements.js";
import type { Track } from "./track.js";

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
      if (!link.downstream.request(frame.object, frame.ranges, e.now))
        send(e, peer, { type: "unavailable", object: frame.object });
      break;
    case "unavailable":
      onUnavailable(e, peer, frame.object);
      break;
    case "upstream": {
      const subscribed = e.trackOf(frame.track)?.stripes[frame.stripe]?.subscribed;
      if (subscribed?.peer === peer) subscribed.depth = frame.depth;
      break;
    }
    case "seek":
      link.downstream.seek(frame.object);
      advertise(e);
      break;
    case "have":
      onHave(e, peer, frame.object, frame.chunks);
      break;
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
  const isParent = track.stripeOf(index).parent === peer;
  if (!isParent) e.counters.bytesFromStandby += bytes.length;
  if (track.hear(peer)) e.dirty = true;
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
    if (!link) return;
    if (offset === 0) e.counters.duplicateBytes += link.assembly?.filled ?? 0;
    link.pace.onData(isParent, e.now);
    const assembled = link.assembleChunk(key, index, offset, whole, bytes);
    if (!assembled) return;
    link.pace.onChunk(e.now);
    whenHashed(e, object, index, assembled, () => {
      onChunk(e, peer, key, index, assembled);
    });
  }
}

/** Starts a track where the parent starts to send, if the feed has not given a start. */
function startFromData(e: RelayEngine, track: Track, key: ObjectKey): void {
  if (track.start || track.shift) return;
  const start = isPlayed(key) ? key : track.newest;
  if (start && e.ring.get(start)) startAt(e, track, start);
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
  key: ObjectKey,
  index: number,
  bytes: Uint8Array,
): void {
  const [track, object] = [e.trackOf(key.track), e.ring.get(key)];
  if (!track || !object) return;
  const fault = chunkFault(object.descriptor, index, bytes, e.hashing.known.get(bytes));
  if (fault !== undefined) {
    e.counters.corruptChunks += 1;
    failLink(e, peer, "corrupt", fault);
    return;
  }
  track.treeFlowed = true;
  if (object.status === "wanted") accept(e, track, object, index, bytes, peer);
}

/** Stores and publishes a verified chunk. One without a source was assembled from parts. */
export function accept(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  index: number,
  bytes: Uint8Array,
  source?: string,
): void {
  const [{ key, from }, peer] = [object, source === CDN ? undefined : source];
  if (track.sender(object, index) !== peer) reclaim(e, track, object, OPEN, [index]);
  if (!e.ring.store(key, index, bytes)) {
    e.counters.duplicateBytes += bytes.length;
    return;
  }
  const isPushed = peer !== undefined && track.stripeOf(index).parent === peer;
  object.claims[index] = isPushed ? PUSHED : (peer ?? OPEN);
  object.grownAt = e.now;
  if (peer) from[isPushed ? "parentBytes" : "standbyBytes"] += bytes.length;
  else if (source) from.cdnBytes += bytes.length;
  e.dirty ||= !track.hasFlowed;
  track.hasFlowed = true;
  if (object.listed) e.publish({ type: "chunk", object: key, index, bytes });
  if (object.missing > 0) return;
  judgeParents(e, track, object);
  completeObject(e, track, object);
}

/** Publishes an object that is complete, and cancels the requests for it. */
export function completeObject(e: RelayEngine, track: Track, object: RingObject): void {
  const { key, from } = object;
  cancelFetches(e, (it) => sameKey(it, key));
  object.offers.clear();
  // The player fetches an unread object. A root must count as fed, or it would never get a child.
  if (object.descriptor.isUnread) track.hasFlowed = true;
  e.counters.objectsCompleted += 1;
  if (object.listed) e.publish({ type: "complete", object: key, at: e.now, from });
  e.dirty = true;
}
