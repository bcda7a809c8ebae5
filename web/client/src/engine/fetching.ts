/**
 * Reads objects from the CDN. Chunks are verified against the object's descriptor. Those that
 * arrive before it are held back until they can be verified.
 */
import { FETCH_SILENCE, MISMATCHES_LAST, RETRY } from "../constants/core/engine/fetching.js";
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { compareKeys, type ByteRange, type ObjectKey } from "../media/object.js";
import { chunkFault, resourceRange } from "../media/statement.js";
import { Body } from "./cdn.js";
import type { ChunkRun } from "./frame.js";
import { whenHashed } from "./hashing.js";
import { hasLiveLink } from "./links.js";
import { comesInParts } from "./parts.js";
import { giveUp } from "./player.js";
import { accept } from "./receive.js";
import type { RelayEngine } from "./relay_engine.js";
import { chunksOf, type RingObject } from "./ring_object.js";
import { reclaim } from "./schedule.js";
import { isNeeded } from "./scheduler/cdn.js";
import { CDN, type Reason } from "./scheduler/choice.js";
import { delaysEarlier, hasFreeRequest } from "./scheduler/limits.js";
import { earlierDownloads, interest } from "./situation.js";
import type { Track } from "./track.js";
import type { FetchUpdate } from "./types.js";

/** Whether there may be another request for an object of this track. */
export function canFetch(e: RelayEngine, track: number): boolean {
  const forChildren =
    e.partsOf(track) && [...e.fetches.values()].filter(({ object }) => e.partsOf(object.track));
  return hasFreeRequest(e.fetches.size, forChildren?.length);
}

export function fetchChunks(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  run: ChunkRun,
  reason?: Reason,
): void {
  const [{ key, descriptor }, { first, count }] = [object, run];
  const range =
    count >= object.chunkCount ? descriptor.byteRange : resourceRange(descriptor, first, count);
  const id = fetch(e, key, descriptor.uri, range, Body.run(descriptor, first, count), reason);
  // If the answer contains the whole object, no other source is needed.
  reclaim(e, track, object, id, e.ignoresRanges ? undefined : chunksOf(run));
}

function fetch(
  e: RelayEngine,
  object: ObjectKey,
  uri: string,
  range: ByteRange | undefined,
  body: Body,
  reason: Reason = "planned",
): number {
  e.nextFetch += 1;
  const id = e.nextFetch;
  e.fetches.set(id, { object, reason, body, ranged: range !== undefined });
  e.counters.cdnRequests += 1;
  e.commands.push({ type: "fetch", id, object, uri, range });
  return id;
}

/**
 * Starts to read an announced object, if this peer is a root and does not get it in parts. Nothing
 * of it is relayed before it is signed.
 */
export function onAnnounce(
  e: RelayEngine,
  key: ObjectKey,
  uri: string,
  range: ByteRange | undefined,
): void {
  const track = e.trackOf(key.track);
  if (!track || track.shift || !isNeeded(interest(e, track, key)) || e.now < track.mismatchesUntil)
    return;
  const known = e.ring.get(key) ?? track.unsigned.get(key);
  const behind = track.start !== undefined && compareKeys(key, track.start) < 0;
  // Only a peer that reads all stripes from the CDN does this. The chunks of a single stripe cannot
  // be requested before the object's length is known.
  if (!track.isRoot || known || behind || comesInParts(e, key) || !canFetch(e, key.track)) return;
  // The scheduler lets a root without children try its neighbours first.
  const isAlone = e.mesh.suppliers.length === 0 && track.stripes.every((it) => !it.assigned.parent);
  const reads = e.mesh.cdn !== "closed" && (isAlone || track.forwards || track.isInParts);
  if (!reads || delaysEarlier(earlierDownloads(e, track, key), track.isInParts, track.margin))
    return;
  const id = fetch(e, key, uri, range, Body.whole(key.kind, range));
  track.unsigned.set(key, { chunks: [], fetch: id });
}

export function onFetch(e: RelayEngine, id: number, update: FetchUpdate): void {
  const found = e.fetches.get(id);
  if (!found) return;
  const waited = e.now - (found.active ?? e.now);
  found.active = e.now;
  switch (update.type) {
    case "started":
      e.cdnSpeed.onHead(waited, !isReading(e), e.now);
      found.body.start(update.partial);
      onStarted(e, id, update.partial);
      // With a live link, the silence was no outage. Repeated requests would fill the CDN's line further.
      if (!hasLiveLink(e)) renewFetches(e, waited + SILENT_AFTER);
      break;
    case "body":
      e.cdnBytesByReason[found.reason] += update.bytes.length;
      onBody(e, id, update.bytes);
      break;
    case "end":
      onEnd(e, id);
      break;
    case "failed":
      onFailed(e, id);
      break;
    case "sent":
  }
}

function onStarted(e: RelayEngine, id: number, partial: boolean): void {
  const found = e.fetches.get(id);
  if (!found?.ranged) return;
  e.ignoresRanges = !partial;
  const [track, object] = [e.trackOf(found.object.track), e.ring.get(found.object)];
  if (!partial && track && object) reclaim(e, track, object, id);
}

type IndexedChunk = readonly [index: number, bytes: Uint8Array];

function onBody(e: RelayEngine, id: number, bytes: Uint8Array): void {
  e.counters.bytesFromCdn += bytes.length;
  e.uplink.read(bytes.length, e.now);
  e.cdnSpeed.onBytes(bytes.length, e.now);
  const chunks: IndexedChunk[] = [];
  const fits = e.fetches.get(id)?.body.push(bytes, (index, chunk) => chunks.push([index, chunk]));
  if (fits) {
    takeChunks(e, id, chunks);
  } else {
    e.commands.push({ type: "cancel_fetch", id });
    onFailed(e, id);
  }
}

function takeChunks(
  e: RelayEngine,
  id: number,
  chunks: readonly IndexedChunk[],
  isAtEnd = false,
): void {
  for (const [index, bytes] of chunks) {
    // Look the request up for each chunk. A chunk can end its own request, by completing the object
    // or by failing the hash check.
    const found = e.fetches.get(id);
    const track = found && e.trackOf(found.object.track);
    if (!track) return;
    const unsigned = track.unsigned.get(found.object);
    if (unsigned) unsigned.chunks.push(bytes);
    const verify = (): void => {
      if (!unsigned && e.fetches.has(id)) verifyFetched(e, track, found.object, index, bytes);
    };
    // At the end of a download, the chunks that are still missing go to other sources at once.
    if (isAtEnd) verify();
    else whenHashed(e, e.ring.get(found.object), index, bytes, verify);
    tendUnsigned(e, track);
  }
}

function verifyFetched(
  e: RelayEngine,
  track: Track,
  key: ObjectKey,
  index: number,
  bytes: Uint8Array,
): void {
  const object = e.ring.get(key);
  if (!object || object.status === "lost") return;
  if (object.chunk(index)) e.counters.duplicateBytes += bytes.length;
  else if (chunkFault(object.descriptor, index, bytes, e.hashing.known.get(bytes)) === undefined)
    accept(e, track, object, index, bytes, CDN);
  else {
    e.counters.originMismatches += 1;
    track.mismatchesUntil = e.now + MISMATCHES_LAST;
    giveUp(e, track, object, "lost");
  }
}

function onEnd(e: RelayEngine, id: number): void {
  const found = e.fetches.get(id);
  if (!found) return;
  const last: IndexedChunk[] = [];
  if (!found.body.end((index, bytes) => last.push([index, bytes]))) {
    onFailed(e, id);
    return;
  }
  const key = found.object;
  takeChunks(e, id, last, true);
  const track = e.trackOf(key.track);
  if (!track || !e.fetches.delete(id)) return;
  e.dirty = true;
  e.ring.get(key)?.release(id);
  const unsigned = track.unsigned.get(key);
  if (unsigned) unsigned.fetch = undefined;
}

function onFailed(e: RelayEngine, id: number): void {
  const object = endFetch(e, id);
  e.counters.cdnFailures += 1;
  if (!object || e.now < object.retryAt) return;
  object.failedFetches += 1;
  object.retryAt = e.now + pause(object.failedFetches);
}

/** Forgets an unfinished request, and frees its chunks for other sources. Returns its object. */
function endFetch(e: RelayEngine, id: number): RingObject | undefined {
  const key = e.fetches.get(id)?.object;
  if (!key) return undefined;
  e.fetches.delete(id);
  e.dirty = true;
  e.trackOf(key.track)?.unsigned.delete(key);
  e.ring.get(key)?.release(id);
  return e.ring.get(key);
}

/** Cancels the requests for some objects. */
export function cancelFetches(e: RelayEngine, which: (key: ObjectKey) => boolean): void {
  for (const [id, { object }] of e.fetches) if (which(object)) cancelFetch(e, id);
}

/** Cancels a request, unless its whole body has arrived and only the end event is missing. */
export function cancelFetch(e: RelayEngine, id: number): void {
  const found = e.fetches.get(id);
  if (!found || found.body.isDone) return;
  e.fetches.delete(id);
  e.commands.push({ type: "cancel_fetch", id });
}

/** Verifies bytes that were read before the object was signed, and stores them if they match. */
export function absorbUnsigned(e: RelayEngine, track: Track, key: ObjectKey): void {
  const unsigned = track.unsigned.get(key);
  const object = e.ring.get(key);
  if (!unsigned || !object) return;
  track.unsigned.delete(key);
  const { chunks, fetch: id } = unsigned;
  const { length } = object.descriptor;
  if (id !== undefined) {
    reclaim(e, track, object, id);
    e.fetches.get(id)?.body.limit(length);
  }
  // The origin may still have been writing the object, so a short last chunk is read again.
  if (id === undefined && lengthOf(chunks) < length) chunks.pop();
  for (const [index, bytes] of chunks.entries()) verifyFetched(e, track, key, index, bytes);
}

/** Whether an answer of the CDN is arriving. */
export const isReading = (e: RelayEngine): boolean =>
  [...e.fetches.values()].some(({ body }) => body.isArriving);

/** Returns the objects of the requests that use the downlink. */
export const activeReads = (e: RelayEngine): ObjectKey[] =>
  [...e.fetches.values()]
    .filter(({ body, active = e.now }) => !body.isDone && e.now < active + SILENT_AFTER)
    .map(({ object }) => object);

/** Lets new requests replace those that have been silent for so long, because the line works again. */
export function renewFetches(e: RelayEngine, silence: number): void {
  // After a suspension, the answers are waiting.
  if (e.now > e.nextTick + SILENT_AFTER / 2) return;
  for (const [id, { active = e.now }] of [...e.fetches]) {
    if (e.now <= active + silence) continue;
    e.commands.push({ type: "cancel_fetch", id });
    endFetch(e, id);
  }
}

export function tendFetches(e: RelayEngine): void {
  // If the page was suspended, answers may be waiting. That time is no silence of the server.
  const late = e.now - e.nextTick;
  for (const [id, found] of [...e.fetches]) {
    if (found.active === undefined) continue;
    if (late > SILENT_AFTER) found.active = Math.min(found.active + late, e.now);
    const silence = e.now - found.active;
    if (silence >= FETCH_SILENCE) {
      e.commands.push({ type: "cancel_fetch", id });
      onFailed(e, id);
    }
  }
  for (const track of e.tracks) tendUnsigned(e, track);
}

/** Drops the oldest unsigned object if it will not be signed any more, or if they exceed their limit. */
function tendUnsigned(e: RelayEngine, track: Track): void {
  const entries = track.unsigned.entries();
  if (!entries[0]) return;
  const [key, { fetch: id }] = entries[0];
  const { epoch, sequence } = track.newest ?? key;
  const isOld = key.epoch < epoch || (key.epoch === epoch && key.sequence + 8n < sequence);
  if (!isOld && lengthOf(entries.flatMap(([, it]) => it.chunks)) <= e.config.prefetchBytes) return;
  track.unsigned.delete(key);
  if (id !== undefined) cancelFetch(e, id);
}

export const lengthOf = (chunks: readonly Uint8Array[]): number =>
  chunks.reduce((sum, chunk) => sum + chunk.length, 0);

function pause(failures: number): number {
  const [first, longest] = RETRY;
  return Math.min(first * 2 ** Math.min(Math.max(0, failures - 1), 8), longest);
}
