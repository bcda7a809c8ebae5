/**
 * Encodes and decodes the frames that two linked peers exchange, as specified in `proto/WIRE.md`.
 *
 * A frame is one message of the reliable channel: a kind byte and a body. A ping is one message
 * of the unordered channel.
 *
 * Invariant: for any input, {@link decodeFrame} returns a frame or throws a {@link FrameError}. It
 * checks only format and limits. The engine checks the order and the meaning of frames.
 */
import {
  DATA_HEADER_LENGTH,
  MAX_CONTROL_FRAME,
  MAX_FRAME,
  MAX_RANGES,
  MAX_REASON,
  MAX_STRIPES,
  PING,
  PING_LENGTH,
  PONG,
  STATEMENT_HEADER_LENGTH,
} from "../constants/core/frame.js";
import { MAX_CHANNEL } from "../constants/core/frame/codec.js";
import { DEEPEST } from "../constants/core/ids.js";
import {
  CHUNK_SIZE,
  MAX_CHUNKS,
  MAX_SIGNED_LEN,
  MAX_TRACK_INDEX,
} from "../constants/media/limits.js";
import * as wire from "../gen/espalier/wire/v1/wire_pb.js";
import type { ObjectKey } from "../media/object.js";
import {
  create,
  fromBinary,
  toBinary,
  type DescMessage,
  type MessageShape,
} from "../media/protobuf.js";
import { objectFromWire, objectToWire } from "../media/statement.js";

export interface Cursor {
  readonly object: ObjectKey;
  readonly chunk: number;
}

export interface ChunkRun {
  readonly first: number;
  readonly count: number;
}

export interface Subscribe {
  readonly type: "subscribe";
  readonly track: number;
  readonly stripe: number;
  readonly stripes: number;
  readonly cursor: Cursor | undefined;
  /** Whether the child passes the stripe on to others. */
  readonly forwards?: boolean;
}

export interface Hello {
  readonly type: "hello";
  readonly minVersion: number;
  readonly maxVersion: number;
  readonly peer: string;
  readonly channel: string;
}

export interface StatementPart {
  readonly type: "statement";
  readonly offset: number;
  readonly total: number;
  readonly bytes: Uint8Array;
}

export interface Data {
  readonly type: "data";
  readonly object: ObjectKey;
  readonly chunk: number;
  readonly offset: number;
  readonly stripe: number;
  readonly bytes: Uint8Array;
}

export type Frame =
  | Hello
  | StatementPart
  | Data
  | Subscribe
  | { readonly type: "unsubscribe"; readonly track: number; readonly stripe: number }
  | {
      readonly type: "cancel";
      readonly object: ObjectKey;
      readonly first: number;
      readonly count: number;
    }
  | { readonly type: "request"; readonly object: ObjectKey; readonly ranges: readonly ChunkRun[] }
  | { readonly type: "unavailable"; readonly object: ObjectKey }
  | {
      readonly type: "upstream";
      readonly track: number;
      readonly stripe: number;
      /** The sender's distance from the CDN in hops: 1 if the CDN feeds it, 0 if unknown. */
      readonly depth: number;
    }
  | { readonly type: "seek"; readonly object: ObjectKey }
  | { readonly type: "have"; readonly object: ObjectKey; readonly chunks: Uint8Array }
  | { readonly type: "bye"; readonly reason: string };

/** An error for a message that is not a valid frame. The receiver must close the link. */
export class FrameError extends Error {
  constructor(detail: string) {
    super(detail);
    this.name = "FrameError";
  }
}

const KINDS = [
  "hello",
  "statement",
  "data",
  "subscribe",
  "unsubscribe",
  "cancel",
  "request",
  "unavailable",
  "upstream",
  "bye",
  undefined,
  "seek",
  "have",
] as const;

/**
 * Decodes one message of the reliable channel. Byte arrays in the frame are views into the message.
 * Throws a {@link FrameError}.
 */
export function decodeFrame(message: Uint8Array): Frame {
  const kind = message[0];
  if (kind === undefined) throw new FrameError("empty frame");
  const name = KINDS[kind - 1];
  if (!name) throw new FrameError(`unknown frame kind ${kind}`);
  const limit = name === "data" || name === "statement" ? MAX_FRAME : MAX_CONTROL_FRAME;
  if (message.length > limit)
    throw new FrameError(`the frame is too long: ${message.length} bytes`);
  switch (name) {
    case "hello":
      return hello(body(wire.HelloSchema, message));
    case "statement":
      return statement(message);
    case "data":
      return data(message);
    case "subscribe":
      return subscribe(body(wire.SubscribeSchema, message));
    case "unsubscribe": {
      const read = body(wire.UnsubscribeSchema, message);
      return { type: name, track: track(read.track), stripe: stripe(read.stripe) };
    }
    case "cancel": {
      const read = body(wire.CancelSchema, message);
      if (read.chunks > MAX_CHUNKS) throw bad("chunks");
      return {
        type: name,
        object: object(read.object),
        first: chunk(read.firstChunk),
        count: read.chunks,
      };
    }
    case "request":
      return request(body(wire.RequestSchema, message));
    case "unavailable":
      return { type: name, object: object(body(wire.UnavailableSchema, message).object) };
    case "upstream": {
      const read = body(wire.UpstreamSchema, message);
      return {
        type: name,
        track: track(read.track),
        stripe: stripe(read.stripe),
        depth: read.depth <= DEEPEST ? read.depth : 0,
      };
    }
    case "seek":
      return { type: name, object: object(body(wire.SeekSchema, message).object) };
    case "have": {
      const read = body(wire.HaveSchema, message);
      if (read.chunks.length > Math.ceil(MAX_CHUNKS / 8)) throw bad("chunks");
      return { type: name, object: object(read.object), chunks: read.chunks };
    }
    case "bye": {
      const { reason } = body(wire.ByeSchema, message);
      if (new TextEncoder().encode(reason).length > MAX_REASON) throw bad("reason");
      return { type: name, reason };
    }
  }
}

function bad(field: string): FrameError {
  return new FrameError(`invalid field: ${field}`);
}

function body<D extends DescMessage>(schema: D, message: Uint8Array): MessageShape<D> {
  try {
    return fromBinary(schema, message.subarray(1));
  } catch {
    throw new FrameError("malformed body");
  }
}

function hello(message: wire.Hello): Frame {
  const { minVersion, maxVersion, peer, channel } = message;
  if (minVersion === 0 || minVersion > maxVersion) throw bad("versions");
  if (!channel || new TextEncoder().encode(channel).length > MAX_CHANNEL) throw bad("channel");
  if (!isPeerId(peer)) throw bad("peer");
  return { type: "hello", minVersion, maxVersion, peer, channel };
}

/** Whether a text is a peer id: 16 lower-case hexadecimal digits. */
export function isPeerId(text: string): boolean {
  return /^[0-9a-f]{16}$/.test(text);
}

function statement(message: Uint8Array): Frame {
  if (message.length < STATEMENT_HEADER_LENGTH) throw new FrameError("truncated frame");
  const view = viewOf(message);
  const [offset, total] = [view.getUint32(1), view.getUint32(5)];
  const bytes = message.subarray(STATEMENT_HEADER_LENGTH);
  if (bytes.length === 0) throw new FrameError("truncated frame");
  if (offset + bytes.length > total || total > MAX_SIGNED_LEN) throw bad("length");
  return { type: "statement", offset, total, bytes };
}

function data(message: Uint8Array): Frame {
  if (message.length <= DATA_HEADER_LENGTH) throw new FrameError("truncated frame");
  const view = viewOf(message);
  if (view.getUint8(3) !== 0) throw bad("reserved");
  const key = create(wire.ObjectKeySchema, {
    kind: view.getUint8(1),
    track: view.getUint32(4),
    epoch: view.getUint32(8),
    sequence: view.getBigUint64(12),
    part: view.getUint32(20),
  });
  const offset = view.getUint32(28);
  const bytes = message.subarray(DATA_HEADER_LENGTH);
  if (offset + bytes.length > CHUNK_SIZE) throw bad("offset");
  return {
    type: "data",
    object: object(key),
    chunk: chunk(view.getUint32(24)),
    offset,
    stripe: stripe(view.getUint8(2)),
    bytes,
  };
}

function subscribe(message: wire.Subscribe): Frame {
  const { stripes, forwards } = message;
  const read = { track: track(message.track), stripe: stripe(message.stripe) };
  if (stripes === 0 || stripes > MAX_STRIPES || read.stripe >= stripes) throw bad("stripes");
  const cursor = message.cursor && {
    object: object(message.cursor.object),
    chunk: chunk(message.cursor.chunk),
  };
  if (cursor && cursor.object.track !== read.track) throw bad("cursor");
  return { type: "subscribe", ...read, stripes, cursor, ...(forwards && { forwards }) };
}

function request(message: wire.Request): Frame {
  const { ranges } = message;
  if (ranges.length === 0 || ranges.length > MAX_RANGES) throw bad("ranges");
  const run = (range: wire.ChunkRange): ChunkRun => {
    const first = chunk(range.first);
    if (range.count === 0 || range.count > MAX_CHUNKS - first) throw bad("ranges");
    return { first, count: range.count };
  };
  return { type: "request", object: object(message.object), ranges: ranges.map(run) };
}

function track(index: number): number {
  if (index > MAX_TRACK_INDEX) throw bad("track");
  return index;
}

function stripe(index: number): number {
  if (index >= MAX_STRIPES) throw bad("stripe");
  return index;
}

function chunk(index: number): number {
  if (index >= MAX_CHUNKS) throw bad("chunk");
  return index;
}

function object(key: wire.ObjectKey | undefined): ObjectKey {
  const read = key && objectFromWire(key);
  if (!read) throw bad("object");
  return read;
}

/** Encodes a frame as one message. */
export function encodeFrame(frame: Frame): Uint8Array<ArrayBuffer> {
  switch (frame.type) {
    case "hello":
      return control(frame.type, wire.HelloSchema, frame);
    case "statement":
      return encodeStatement(frame);
    case "data":
      return encodeData(frame);
    case "subscribe":
      return control(frame.type, wire.SubscribeSchema, {
        ...frame,
        cursor: frame.cursor && keyed(frame.cursor),
      });
    case "unsubscribe":
      return control(frame.type, wire.UnsubscribeSchema, frame);
    case "cancel":
      return control(frame.type, wire.CancelSchema, {
        ...keyed(frame),
        firstChunk: frame.first,
        chunks: frame.count,
      });
    case "request":
      return control(frame.type, wire.RequestSchema, {
        ...keyed(frame),
        ranges: [...frame.ranges],
      });
    case "unavailable":
      return control(frame.type, wire.UnavailableSchema, keyed(frame));
    case "upstream":
      return control(frame.type, wire.UpstreamSchema, frame);
    case "seek":
      return control(frame.type, wire.SeekSchema, keyed(frame));
    case "have":
      return control(frame.type, wire.HaveSchema, keyed(frame));
    case "bye":
      return control(frame.type, wire.ByeSchema, frame);
  }
}

function keyed<T extends { object: ObjectKey }>(
  fields: T,
): Omit<T, "object"> & { object: wire.ObjectKey } {
  return { ...fields, object: objectToWire(fields.object) };
}

function framed(type: Frame["type"], header: number, payload: Uint8Array): Uint8Array<ArrayBuffer> {
  const message = new Uint8Array(header + payload.length);
  message[0] = KINDS.indexOf(type) + 1;
  message.set(payload, header);
  return message;
}

function control<D extends DescMessage>(
  type: Frame["type"],
  schema: D,
  fields: Parameters<typeof create<D>>[1],
): Uint8Array<ArrayBuffer> {
  return framed(type, 1, toBinary(schema, create(schema, fields)));
}

function encodeStatement(frame: StatementPart): Uint8Array<ArrayBuffer> {
  const message = framed(frame.type, STATEMENT_HEADER_LENGTH, frame.bytes);
  const view = viewOf(message);
  view.setUint32(1, frame.offset);
  view.setUint32(5, frame.total);
  return message;
}

function encodeData(frame: Data): Uint8Array<ArrayBuffer> {
  const message = framed(frame.type, DATA_HEADER_LENGTH, frame.bytes);
  const view = viewOf(message);
  view.setUint8(1, { segment: 1, init: 2, part: 3 }[frame.object.kind]);
  view.setUint8(2, frame.stripe);
  view.setUint32(4, frame.object.track);
  view.setUint32(8, frame.object.epoch);
  view.setBigUint64(12, frame.object.sequence);
  view.setUint32(20, frame.object.part);
  view.setUint32(24, frame.chunk);
  view.setUint32(28, frame.offset);
  return message;
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** A message of the unordered channel. */
export interface Ping {
  readonly type: "ping" | "pong";
  readonly nonce: bigint;
}

export function decodePing(message: Uint8Array): Ping {
  if (message.length !== PING_LENGTH || (message[0] !== PING && message[0] !== PONG))
    throw new FrameError("neither a ping nor a pong");
  return { type: message[0] === PING ? "ping" : "pong", nonce: viewOf(message).getBigUint64(1) };
}

export function encodePing(ping: Ping): Uint8Array<ArrayBuffer> {
  const message = new Uint8Array(PING_LENGTH);
  message[0] = ping.type === "ping" ? PING : PONG;
  viewOf(message).setBigUint64(1, ping.nonce);
  return message;
}
