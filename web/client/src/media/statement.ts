/**
 * Decodes, verifies and encodes the signer's statements: headers and descriptors.
 *
 * Invariant: a statement is decoded only if a trusted key has signed its exact bytes. These bytes
 * are kept and relayed unchanged.
 *
 * Hashing and verifying are synchronous, so that the relay engine stays a pure function of its
 * events. Browsers verify signatures asynchronously, so the shell does this before it passes a
 * statement to the engine.
 */
import { _SHA256 } from "@noble/hashes/sha2.js";
import { HASH_LEN } from "../constants/media/chunk.js";
import {
  MAX_CHUNKS,
  MAX_LINES,
  MAX_LINE_LEN,
  MAX_MASTER_LEN,
  MAX_OBJECT_LEN,
  MAX_SEGMENT_MS,
  MAX_SIGNED_LEN,
  MAX_STATEMENT_LEN,
  MAX_TRACK_INDEX,
  MAX_TRACK_NAME_LEN,
  MAX_URI_LEN,
} from "../constants/media/limits.js";
import { SIGNING_DOMAIN } from "../constants/media/signed.js";
import { MAX_TRACKS } from "../constants/model/lib.js";
import * as wire from "../gen/espalier/wire/v1/wire_pb.js";
import { chunkSize, initKey, type ByteRange, type ObjectKey } from "./object.js";
import { fromBinary, toBinary, type MessageInitShape } from "./protobuf.js";

export type TrackKind = "variant" | "audio" | "video" | "subtitles";

export interface MasterTrack {
  readonly index: number;
  readonly name: string;
  readonly uri: string;
  /** The URLs of the same playlist at other CDNs, if there are any. */
  readonly backupUris?: readonly string[];
  readonly kind: TrackKind;
  readonly group: string;
  readonly playsWith: readonly string[];
  readonly defaultRendition: boolean;
  readonly bandwidthBps: number;
}

export interface MasterHeader {
  readonly type: "master";
  readonly revision: number;
  readonly tracks: readonly MasterTrack[];
  readonly playlist: string;
}

export interface TrackHeader {
  readonly type: "track";
  readonly track: number;
  readonly epoch: number;
  readonly fromSequence: bigint;
  readonly targetMs: number;
  readonly lines: readonly string[];
  readonly windowSegments: number;
  readonly endSequence: bigint | undefined;
}

export interface Descriptor {
  readonly type: "object";
  readonly key: ObjectKey;
  readonly length: number;
  readonly chunkHashes: Uint8Array;
  /** Set if no viewers share the track. The length is then 0, and the player reads from the CDN. */
  readonly isUnread?: true;
  readonly durationMs: number;
  readonly programDateTimeMs: number | undefined;
  readonly lines: readonly string[];
  readonly keyLines: readonly string[];
  readonly initSequence: bigint | undefined;
  readonly discontinuitySequence: bigint;
  readonly uri: string;
  readonly byteRange: ByteRange | undefined;
}

export type Statement = MasterHeader | TrackHeader | Descriptor;

/** Why a statement was refused. */
export type StatementFault = "too_long" | "encoding" | "untrusted_key" | "signature" | "invalid";

/** An error for a statement that was refused. */
export class StatementError extends Error {
  constructor(
    readonly fault: StatementFault,
    detail: string,
  ) {
    super(detail);
    this.name = "StatementError";
  }
}

/** A statement that a trusted key has signed, with its encoded bytes. */
export interface SignedStatement {
  readonly encoded: Uint8Array;
  readonly payload: Uint8Array;
  readonly statement: Statement;
}

/** Returns whether an Ed25519 key has signed these bytes (RFC 8032, strict). */
export type Verify = (key: Uint8Array, signed: Uint8Array, signature: Uint8Array) => boolean;

export interface TrustedKey {
  readonly key: Uint8Array;
  readonly verify: Verify;
}

/** Trusted keys by their ids in hexadecimal. */
export type TrustedKeys = ReadonlyMap<string, TrustedKey>;

const signingPrefix = new TextEncoder().encode(SIGNING_DOMAIN);

export function hex(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += byte.toString(16).padStart(2, "0");
  return text;
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, index) => byte === b[index]);
}

/** Returns the id by which statements identify the key that signed them. */
export function keyId(publicKey: Uint8Array): string {
  return hex(sha256(publicKey).subarray(0, 8));
}

export function trustedKeys(publicKeys: Iterable<Uint8Array>, verify: Verify): TrustedKeys {
  return new Map([...publicKeys].map((key) => [keyId(key), { key, verify }]));
}

export function hashOf(bytes: Uint8Array): Uint8Array {
  return sha256(bytes);
}

/** Decodes and verifies an encoded `Signed`. Throws a {@link StatementError}. */
export function decodeSigned(encoded: Uint8Array, trusted: TrustedKeys): SignedStatement {
  if (encoded.length > MAX_SIGNED_LEN)
    throw new StatementError("too_long", `the statement is too long: ${encoded.length} bytes`);
  const { payload, signature, keyId: id } = read(() => fromBinary(wire.SignedSchema, encoded));
  return fromParts(payload, signature, id, trusted);
}

/**
 * Verifies and decodes a statement whose fields arrive separately, as in the feed. Throws
 * a {@link StatementError}.
 */
export function fromParts(
  payload: Uint8Array,
  signature: Uint8Array,
  id: Uint8Array,
  trusted: TrustedKeys,
): SignedStatement {
  if (payload.length > MAX_STATEMENT_LEN)
    throw new StatementError("too_long", `the statement is too long: ${payload.length} bytes`);
  if (signature.length !== 64)
    throw new StatementError("signature", "the signature does not match");
  if (id.length !== 8)
    throw new StatementError("encoding", "the bytes are not an encoded statement");
  const signer = trusted.get(hex(id));
  if (!signer)
    throw new StatementError("untrusted_key", `signed with key ${hex(id)}, which is not trusted`);
  if (!signer.verify(signer.key, signedBytes(payload), signature))
    throw new StatementError("signature", "the signature does not match");
  const statement = fromWire(read(() => fromBinary(wire.StatementSchema, payload)));
  return { encoded: encodeSigned(payload, signature, id), payload, statement };
}

/** Encodes a `Signed` from its fields, which arrive separately in the feed. */
export function encodeSigned(
  payload: Uint8Array,
  signature: Uint8Array,
  id: Uint8Array,
): Uint8Array {
  return toBinary(wire.SignedSchema, { payload, signature, keyId: id });
}

/** Returns the bytes that a signature covers. */
export function signedBytes(payload: Uint8Array): Uint8Array<ArrayBuffer> {
  const signed = new Uint8Array(signingPrefix.length + payload.length);
  signed.set(signingPrefix);
  signed.set(payload, signingPrefix.length);
  return signed;
}

function read<T>(decode: () => T): T {
  try {
    return decode();
  } catch {
    throw new StatementError("encoding", "the bytes are not an encoded statement");
  }
}

export function chunkCount(descriptor: Descriptor): number {
  return descriptor.chunkHashes.length / HASH_LEN;
}

/** Returns the length of a chunk in bytes, or undefined if the object has no such chunk. */
export function chunkLength(descriptor: Descriptor, index: number): number | undefined {
  const size = chunkSize(descriptor.key.kind);
  const rest = descriptor.length - index * size;
  return rest > 0 ? Math.min(rest, size) : undefined;
}

export function chunkHash(descriptor: Descriptor, index: number): Uint8Array {
  return descriptor.chunkHashes.subarray(index * HASH_LEN, (index + 1) * HASH_LEN);
}

/** Checks a chunk, whose `hash` may be known, against its descriptor. Returns what is wrong, if anything. */
export function chunkFault(
  descriptor: Descriptor,
  index: number,
  bytes: Uint8Array,
  hash?: Uint8Array,
): string | undefined {
  const expected = chunkLength(descriptor, index);
  if (expected === undefined)
    return `there is no chunk ${index}: the object has ${chunkCount(descriptor)}`;
  if (bytes.length !== expected) return `chunk ${index} has ${expected} bytes, not ${bytes.length}`;
  if (!sameBytes(hash ?? hashOf(bytes), chunkHash(descriptor, index)))
    return `chunk ${index} does not match its hash`;
  return undefined;
}

export function initOf(descriptor: Descriptor): ObjectKey | undefined {
  const { key, initSequence } = descriptor;
  return initSequence === undefined ? undefined : initKey(key.track, key.epoch, initSequence);
}

/** Returns the byte range of a run of chunks in the resource that contains the object. */
export function resourceRange(
  descriptor: Descriptor,
  first: number,
  count: number,
): ByteRange | undefined {
  const last = chunkLength(descriptor, first + count - 1);
  if (count < 1 || last === undefined) return undefined;
  const size = chunkSize(descriptor.key.kind);
  const start = first * size;
  const end = (first + count - 1) * size + last;
  return { offset: (descriptor.byteRange?.offset ?? 0) + start, length: end - start };
}

function invalid(detail: string): never {
  throw new StatementError("invalid", detail);
}

function within(length: number, limit: number, name: string): void {
  if (length > limit) invalid(`${name} exceeds its limit`);
}

function textWithin(text: string, limit: number, name: string): void {
  const bytes = text.length * 3 <= limit ? 0 : new TextEncoder().encode(text).length;
  within(bytes, limit, name);
}

function fromWire(statement: wire.Statement): Statement {
  switch (statement.kind.case) {
    case "master":
      return masterFromWire(statement.kind.value);
    case "track":
      return headerFromWire(statement.kind.value);
    case "object":
      return descriptorFromWire(statement.kind.value);
    case "unread": {
      const { byteRange: range, length } = statement.kind.value;
      if (length > 0n) invalid("length is malformed");
      const byteRange = range && rangeFromWire(range, Number(range.length));
      const descriptor = descriptorFromWire({ ...statement.kind.value, byteRange: undefined });
      return { ...descriptor, byteRange, isUnread: true };
    }
    case undefined:
      return invalid("this version does not know the type of the statement");
  }
}

function masterFromWire(master: wire.MasterHeader): MasterHeader {
  within(master.tracks.length, MAX_TRACKS, "the track list");
  textWithin(master.playlist, MAX_MASTER_LEN, "the master playlist");
  if (master.tracks.length === 0) invalid("the track list is missing");
  const tracks = master.tracks.map(trackFromWire);
  const names = new Set(tracks.map((track) => track.name));
  const indices = new Set(tracks.map((track) => track.index));
  if (names.size < tracks.length || indices.size < tracks.length)
    invalid("the track list (it has duplicates) is malformed");
  return { type: "master", revision: master.revision, tracks, playlist: master.playlist };
}

const TRACK_KINDS: readonly (TrackKind | undefined)[] = [
  undefined,
  "variant",
  "audio",
  "video",
  "subtitles",
];

function trackFromWire(track: wire.Track): MasterTrack {
  const kind = TRACK_KINDS[track.kind] ?? invalid("track kind is missing");
  if (!/^[a-z0-9-]+$/.test(track.name)) invalid("track name is malformed");
  within(track.name.length, MAX_TRACK_NAME_LEN, "track name");
  textWithin(track.group, MAX_LINE_LEN, "group");
  within(track.backupUris.length, MAX_TRACKS, "backup_uris");
  within(track.playsWith.length, MAX_TRACKS, "plays_with");
  for (const group of track.playsWith) textWithin(group, MAX_LINE_LEN, "plays_with");
  return {
    index: trackIndex(track.index),
    name: track.name,
    uri: uriOf(track.uri),
    ...(track.backupUris.length > 0 && { backupUris: track.backupUris.map(uriOf) }),
    kind,
    group: track.group,
    playsWith: track.playsWith,
    defaultRendition: track.defaultRendition,
    bandwidthBps: Number(track.bandwidthBps),
  };
}

function headerFromWire(header: wire.TrackHeader): TrackHeader {
  if (header.targetDurationMs === 0) invalid("target duration is missing");
  within(header.targetDurationMs, MAX_SEGMENT_MS, "target duration");
  return {
    type: "track",
    track: trackIndex(header.track),
    epoch: header.epoch,
    fromSequence: header.fromSequence,
    targetMs: header.targetDurationMs,
    lines: linesOf(header.lines, "the list of tag lines"),
    windowSegments: header.windowSegments,
    endSequence: header.endSequence,
  };
}

function descriptorFromWire(object: wire.Descriptor): Descriptor {
  if (object.length > BigInt(MAX_OBJECT_LEN)) invalid("length exceeds its limit");
  const length = Number(object.length);
  const key =
    objectFromWire(object.key ?? invalid("key is missing")) ?? invalid("key is malformed");
  const chunks = Math.ceil(length / chunkSize(key.kind));
  if (chunks > MAX_CHUNKS) invalid("length exceeds its limit");
  if (object.chunkHashes.length !== chunks * HASH_LEN)
    invalid("the list of chunk hashes is malformed");
  if (object.durationUs > BigInt(MAX_SEGMENT_MS) * 1000n) invalid("duration exceeds its limit");
  return {
    type: "object",
    key,
    length,
    chunkHashes: object.chunkHashes,
    durationMs: Number(object.durationUs) / 1000,
    programDateTimeMs:
      object.programDateTimeMs === undefined ? undefined : Number(object.programDateTimeMs),
    lines: linesOf(object.lines, "the list of tag lines"),
    keyLines: linesOf(object.keyLines, "the list of key lines"),
    initSequence: object.initSequence,
    discontinuitySequence: object.discontinuitySequence,
    uri: uriOf(object.uri),
    byteRange: object.byteRange && rangeFromWire(object.byteRange, length),
  };
}

/** Decodes an object key. Returns undefined if it is invalid. */
export function objectFromWire(key: wire.ObjectKey): ObjectKey | undefined {
  const kind = ([undefined, "segment", "init", "part"] as const)[key.kind];
  const { track, epoch, sequence, part } = key;
  if (!kind || track > MAX_TRACK_INDEX || (kind !== "part" && part !== 0)) return undefined;
  return { track, epoch, kind, sequence, part };
}

const WIRE_KIND = { segment: 1, init: 2, part: 3 };

export function objectToWire(key: ObjectKey): MessageInitShape<typeof wire.ObjectKeySchema> {
  return { ...key, kind: WIRE_KIND[key.kind] };
}

function rangeFromWire(range: wire.ByteRange, length: number): ByteRange {
  const [offset, end] = [Number(range.offset), Number(range.offset + range.length)];
  if (Number(range.length) !== length || !Number.isSafeInteger(end))
    invalid("byte range is malformed");
  return { offset, length };
}

function trackIndex(index: number): number {
  within(index, MAX_TRACK_INDEX, "track index");
  return index;
}

function uriOf(uri: string): string {
  textWithin(uri, MAX_URI_LEN, "URI");
  return uri || invalid("URI is missing");
}

function linesOf(lines: string[], name: string): string[] {
  within(lines.length, MAX_LINES, name);
  for (const line of lines) {
    textWithin(line, MAX_LINE_LEN, name);
    if (!line.startsWith("#") || /[\r\n]/.test(line)) invalid(`${name} is malformed`);
  }
  return lines;
}

/** The library's own `sha256` has a second implementation for short inputs, which every page would have to load. */
function sha256(bytes: Uint8Array): Uint8Array {
  return new _SHA256().update(bytes).digest();
}
