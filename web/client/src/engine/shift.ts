/** Follows a player that is behind live or in a recording, as `peer/core/src/engine/shift.rs` describes. */
import { PREFETCHED } from "../constants/core/engine/shift.js";
import { CHUNK_SIZE } from "../constants/media/limits.js";
import { AHEAD } from "../constants/media/place.js";
import { PARTS } from "../constants/model/ids.js";
import { compareKeys, isPlayed, type ObjectKey } from "../media/object.js";
import { fits, type Place } from "../media/place.js";
import {
  chunkFault,
  sameBytes,
  type Descriptor,
  type MasterTrack,
  type SignedStatement,
} from "../media/statement.js";
import { joined } from "../players/joined.js";
import { NOWHERE, dropTrack } from "./assignment.js";
import { lengthOf } from "./fetching.js";
import { giveUp } from "./player.js";
import { accept } from "./receive.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import { CDN } from "./scheduler/choice.js";
import { begin, clearSpare, list } from "./statements.js";
import { Track } from "./track.js";

/** The consecutive segments that a peer has of its main track. */
interface Span {
  readonly track: number;
  readonly first: bigint;
  readonly position: bigint;
}

const distance = (one: ObjectKey, other: ObjectKey): number =>
  Math.abs(Number(one.sequence - other.sequence));

const isWithin = (count: number, from: ObjectKey | undefined, key: ObjectKey): boolean =>
  from !== undefined && from.sequence <= key.sequence && distance(from, key) < count;

function inMaster(e: RelayEngine, index = NaN): MasterTrack | undefined {
  const tracks = e.master?.statement.type === "master" ? e.master.statement.tracks : [];
  return tracks.find((it) => it.index === index % PARTS);
}

export function onPlayerSeeks(e: RelayEngine, place: Place): void {
  const track = (e.isShifted ? e.trackOf(place.track) : undefined) ?? addShifted(e, place);
  if (!track?.shift) return;
  const known = e.ring.ofTrack(place.track).find((it) => fits(place, it.descriptor))?.key;
  track.shift.place = known ? { ...place, file: "", offset: 0, sequence: known.sequence } : place;
  track.asked = known ?? track.asked;
  e.dirty = e.feed.wanted = true;
  if (known && isWithin(AHEAD / 2, track.shift.located, known)) return;
  e.commands.push({ type: "move_feed", places: e.tracks.flatMap((it) => it.shift?.place ?? []) });
}

/** Adds the track of a place. It replaces all live tracks, and the one of its kind. */
function addShifted(e: RelayEngine, place: Place): Track | undefined {
  const listed = inMaster(e, place.track);
  if (!listed) return undefined;
  for (const other of [...e.tracks].reverse())
    if (!other.shift || inMaster(e, other.index)?.kind === listed.kind) dropTrack(e, other);
  clearSpare(e);
  const track = new Track(listed.name, [NOWHERE], e.now);
  [track.index, track.isServed] = [place.track, true];
  track.shift = { place, began: 0n, buffer: 0 };
  e.tracks.push(track);
  return track;
}

/** Returns to the live stream. */
export function endShift(e: RelayEngine): void {
  e.loaded = [];
  if (!e.isShifted) return;
  for (const track of [...e.tracks].reverse()) dropTrack(e, track);
  clearSpare(e);
  Object.assign(e.feed, { wanted: false, open: false, caughtUp: false });
  e.commands.push({ type: "close_feed" });
}

/** Moves a track to where its feed is, and forgets the descriptors that are of no use there. */
export function onLocated(e: RelayEngine, key: ObjectKey): void {
  const track = e.trackOf(key.track);
  if (!track?.shift) return;
  const goesOn = isWithin(AHEAD + 1, track.shift.located, key);
  track.shift.located = key;
  if (!goesOn || compareKeys(track.asked ?? key, key) <= 0) track.asked = key;
  if (!goesOn) {
    [track.shift.began, track.since] = [key.sequence, e.now];
    e.verified.clear();
  }
  for (const object of e.ring.ofTrack(key.track)) {
    const isUseful = object.holdsAny || (goesOn && distance(object.key, key) <= AHEAD);
    if (isUseful && object.key.epoch === key.epoch) continue;
    giveUp(e, track, object, "absent");
    e.ring.forget(object.key);
  }
}

/** Takes a descriptor of a time-shifted track. The latest one stands, because files may be replaced. */
export function takeShifted(
  e: RelayEngine,
  track: Track,
  descriptor: Descriptor,
  signed: SignedStatement,
): void {
  const known = e.ring.get(descriptor.key);
  if (known && !sameBytes(known.descriptor.chunkHashes, descriptor.chunkHashes))
    retract(e, track, known);
  if (e.ring.get(descriptor.key)?.descriptor.isUnread) e.ring.forget(descriptor.key);
  const object = e.ring.insert(descriptor, signed, e.now) === "new" && e.ring.get(descriptor.key);
  if (!object) return;
  list(e, object);
  e.loaded = e.loaded.filter((body) => !adopt(e, object, body));
}

/** Forgets an object's descriptor. Its bytes are kept aside, in case the signer confirms them. */
function retract(e: RelayEngine, track: Track, object: RingObject): void {
  // The signer may repeat what it has said before.
  e.verified.clear();
  if (object.descriptor.isUnread) return;
  const body = object.status === "complete" && bodyOf(object);
  giveUp(e, track, object, "absent");
  e.ring.forget(object.key);
  if (body) onPlayerLoaded(e, body);
}

const bodyOf = (object: RingObject): Uint8Array =>
  new Uint8Array(joined(object.claims.flatMap((_, at) => object.chunk(at) ?? [])));

/** Receives the segments that the player needs next, and no others. */
export function tendShift(e: RelayEngine, track: Track): void {
  const { asked } = track;
  if (!asked) return;
  for (const key of e.ring.wantedOf(asked.track)) {
    const object = e.ring.get(key);
    if (object && distance(key, asked) > PREFETCHED) giveUp(e, track, object, "absent");
  }
  // A player that starts needs the whole downlink, and one that uses its CDN needs nothing.
  if (track.buffer(e.now) === 0 || !track.isServed) return;
  for (let ahead = 1; ahead <= PREFETCHED; ahead++)
    begin(e, track, { ...asked, sequence: asked.sequence + BigInt(ahead) });
}

/** Shares a download of the player. Behind live, it is kept until its segment is signed. */
export function onPlayerLoaded(e: RelayEngine, body: Uint8Array): void {
  for (const track of e.tracks)
    for (const object of e.ring.ofTrack(track.index ?? -1))
      if ((track.shift || object.status === "wanted") && adopt(e, object, body)) return;
  if (e.tracks[0]?.start) return;
  e.loaded.push(body);
  while (e.loaded.length > AHEAD * 4 || lengthOf(e.loaded) > e.config.ringBytes / 2)
    e.loaded.shift();
}

/** Keeps what a live track has received while the player was paused. */
export function keepUnplayed(e: RelayEngine, { asked, shift, isInParts }: Track): void {
  if (!asked || shift || isInParts) return;
  for (const object of e.ring.ofTrack(asked.track)) {
    if (object.status !== "complete" || compareKeys(object.key, asked) <= 0) continue;
    if (lengthOf(e.loaded) + object.descriptor.length > e.config.ringBytes / 2) return;
    e.loaded.push(bodyOf(object));
  }
}

/** Stores one of the player's downloads if it is this object, and returns whether it is. */
function adopt(e: RelayEngine, object: RingObject, body: Uint8Array): boolean {
  const [{ key, descriptor }, track] = [object, e.trackOf(object.key.track)];
  if (!track || object.missing === 0 || descriptor.length !== body.length) return false;
  const chunks = object.claims.map((_, at) =>
    body.subarray(at * CHUNK_SIZE, (at + 1) * CHUNK_SIZE),
  );
  if (chunks.some((bytes, at) => chunkFault(descriptor, at, bytes) !== undefined)) return false;
  begin(e, track, key);
  for (const [at, bytes] of chunks.entries()) accept(e, track, object, at, bytes, CDN);
  return true;
}

/** Returns what the peer has of its video, or else of its first track. */
export function spanOf(e: RelayEngine): Span | undefined {
  const rank = (it: Track): number =>
    (inMaster(e, it.index)?.kind === "variant" ? 0 : 2) + Number(it.isInParts);
  const [track] = [...e.tracks].sort((one, other) => rank(one) - rank(other));
  const at = track?.shift ? track.asked : track?.newest;
  if (!at) return undefined;
  const oldest = e.ring
    .ofTrack(at.track)
    .find(({ key, holdsAny }) => key.epoch === at.epoch && isPlayed(key) && holdsAny);
  const held = Math.max(
    Number(at.sequence - (oldest?.key ?? at).sequence),
    Math.min(AHEAD, e.loaded.length),
  );
  const [first, began] = [at.sequence - BigInt(held), track?.shift?.began ?? 0n];
  return { track: at.track, first: first > began ? first : began, position: at.sequence };
}
