/**
 * Runs `proto/conformance/relay.json`, as `peer/core/tests/engine/conformance` does, so that
 * both engines behave alike.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { decodeFrame, encodeFrame } from "../src/engine/frame.js";
import { RelayEngine } from "../src/engine/relay_engine.js";
import { spanOf } from "../src/engine/shift.js";
import {
  browserConfig,
  type Command,
  type Event,
  type HeldEdge,
  type Publication,
  type Source,
} from "../src/engine/types.js";
import { verify } from "../src/media/noble.js";
import { chunkSize, keyText, type ObjectKey, type ObjectKind } from "../src/media/object.js";
import { hashOf, trustedKeys } from "../src/media/statement.js";

const suite = JSON.parse(
  readFileSync(new URL("../../../proto/conformance/relay.json", import.meta.url), "utf8"),
);
const unhex = (digits: string) => new Uint8Array(Buffer.from(digits, "hex"));
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");

function content(key: ObjectKey, from: number, length: number): Uint8Array {
  const start = from + 13 * Number(key.sequence);
  const period = Uint8Array.from({ length: 251 }, (_, index) => (start + index) % 251);
  return new Uint8Array(Buffer.alloc(length, period));
}

const same = (a: Uint8Array, b: Uint8Array) => Buffer.compare(a, b) === 0;

function key(text: string): ObjectKey {
  const [track, epoch, kind, sequence, part] = text.split("/") as [
    string,
    string,
    ObjectKind,
    string,
    string,
  ];
  return { track: +track, epoch: +epoch, kind, sequence: BigInt(sequence), part: +part };
}

const source = (value: string | null): Source | undefined =>
  value === null ? undefined : value === "cdn" ? "cdn" : { peer: value };

function frame(event: any): Uint8Array {
  if (event.hex !== undefined) return unhex(event.hex);
  const { chunk, offset, length, stripe, corrupt } = event.data;
  const object = key(event.data.object);
  const bytes = content(object, chunk * chunkSize(object.kind) + offset, length);
  if (corrupt) bytes[0] = bytes[0]! ^ 1;
  return encodeFrame({ type: "data", object, chunk, offset, stripe, bytes });
}

function fetchUpdate(event: any): any {
  if (event.update === "started") return { type: "started", partial: event.partial };
  if (event.update === "body")
    return { type: "body", bytes: content(key(event.object), event.from, event.length) };
  return { type: event.update, reason: "it failed" };
}

function feed(event: any): any {
  if (event.feed === "statement")
    return { type: "statement", encoded: unhex(suite.statements[event.statement]) };
  if (event.feed === "announce")
    return { type: "announce", object: key(event.object), uri: event.uri, byteRange: undefined };
  if (event.feed === "located") return { type: "located", object: key(event.object) };
  return { type: event.feed };
}

function eventOf(event: any): Event {
  const { type, peer } = event;
  switch (type) {
    case "welcome":
      return { type, incarnation: 1n, keys: trustedKeys([unhex(suite.public_key)], verify) };
    case "assignment":
      return {
        type,
        assignment: {
          generation: { incarnation: 1n, term: 1n, index: BigInt(event.index) },
          tracks: event.tracks.map((track: any) => ({
            ...track,
            source: source(track.source),
            makeBeforeBreak: track.make_before_break,
          })),
          children: event.children,
          cdnLease: event.cdn_lease && {
            rateBps: event.cdn_lease.rate_bps,
            burstBytes: event.cdn_lease.burst_bytes,
            lifetimeMs: event.cdn_lease.lifetime_ms,
          },
          aloneInLan: event.alone_in_lan,
          mesh: event.mesh && { suppliers: [], takers: [], cdn: "open", ...event.mesh },
          uploadBps: event.upload_bps,
        },
      };
    case "link_failed":
      return { type, peer, reason: "no way" };
    case "link_down":
      return { type, peer, reason: "lost" };
    case "frame":
      return { type, peer, bytes: frame(event) };
    case "statement_frame": {
      const bytes = unhex(suite.statements[event.statement]);
      const part = encodeFrame({ type: "statement", offset: 0, total: bytes.length, bytes });
      return { type: "frame", peer, bytes: part };
    }
    case "ping":
      return { type, peer, bytes: unhex(event.hex) };
    case "feed":
      return { type, event: feed(event) };
    case "fetch":
      return { type, id: event.id, update: fetchUpdate(event) };
    case "player_wants":
      return { type, object: key(event.object), within: event.within ?? undefined };
    case "player_seeks":
      return { type, place: { track: 0, file: "", offset: 0, sequence: BigInt(event.sequence) } };
    case "player_loaded":
      return { type, body: content(key(event.object), 0, event.length) };
    case "player_fetches":
      return { type, object: key(event.object) };
    default:
      return event;
  }
}

const shownSource = (from: Source | undefined) =>
  from === undefined ? "-" : from === "cdn" ? "cdn" : from.peer;

function shownFrame(bytes: Uint8Array): string {
  const read = decodeFrame(bytes);
  if (read.type !== "data") return hex(bytes);
  const { object, chunk, offset, stripe, bytes: data } = read;
  const whole = same(content(object, chunk * chunkSize(object.kind) + offset, data.length), data);
  return `data ${keyText(object)} ${chunk} ${offset} ${stripe} ${data.length} ${whole}`;
}

function shownPublication(publication: Publication): string {
  switch (publication.type) {
    case "header": {
      const { header } = publication;
      return header.type === "master"
        ? `header master ${header.revision}`
        : `header track ${header.track} ${header.fromSequence}`;
    }
    case "listed":
      return `listed ${keyText(publication.descriptor.key)}`;
    case "chunk": {
      const { object, index, bytes } = publication;
      const whole = same(content(object, index * chunkSize(object.kind), bytes.length), bytes);
      return `chunk ${keyText(object)} ${index} ${bytes.length} ${whole}`;
    }
    case "complete": {
      const { object, at, from } = publication;
      return `complete ${keyText(object)} ${at} ${from.parentBytes} ${from.standbyBytes} ${from.cdnBytes}`;
    }
    case "unverified":
    case "evicted":
    case "lost":
      return `${publication.type} ${keyText(publication.object)}`;
    case "bypass":
      return `bypass ${publication.track} ${publication.active}`;
  }
}

function shown(command: Command): string {
  switch (command.type) {
    case "connect":
      return `connect ${command.peer} ${command.side}`;
    case "add_connections":
    case "disconnect":
      return `${command.type} ${command.peer}`;
    case "send_frame":
      return `frame ${command.peer} ${shownFrame(command.bytes)}`;
    case "send_ping":
      return `ping ${command.peer} ${hex(command.bytes)}`;
    case "fetch": {
      const { id, object, uri, range } = command;
      return `fetch ${id} ${keyText(object)} ${uri} ${range ? `${range.offset}+${range.length}` : "-"}`;
    }
    case "move_feed":
      return `move_feed ${command.places.length}`;
    case "cancel_fetch":
      return `cancel_fetch ${command.id}`;
    case "publish":
      return `publish ${shownPublication(command.publication)}`;
    case "acknowledge":
      return `acknowledge ${command.generation.index}`;
    case "report_link":
      return `link ${command.peer} ${command.state}`;
    case "report_source":
      return `source ${command.track} ${command.stripe} ${shownSource(command.source)} ${command.state}`;
    case "report_tracks_wanted":
      return `wants ${command.tracks.join()}`;
    default:
      return command.type;
  }
}

const shownEdge = ({ track, stripe, source, children }: HeldEdge) =>
  `${track} ${stripe} ${shownSource(source)} [${children.join()}]`;

/** What the engine reports about bytes, the player and its place among the peers. */
function figures(engine: RelayEngine, now: number) {
  const { bytesFromCdn, bytesFromPeers, duplicateBytes } = engine.counters;
  const { buffer, latency, stalls } = engine.playout(now);
  const span = spanOf(engine);
  return {
    bytes_from_cdn: bytesFromCdn,
    bytes_from_peers: bytesFromPeers,
    duplicate_bytes: duplicateBytes,
    buffer_ms: buffer,
    latency_ms: latency,
    stalls,
    upload_bps: engine.spareBps,
    span: span ? `${span.track} ${span.first} ${span.position}` : null,
    held: engine.held().map(shownEdge),
  };
}

test.each(suite.cases.map((one: any) => [one.name, one]))("%s", (_, one: any) => {
  const config = browserConfig(one.peer, "demo", false);
  const engine = new RelayEngine({
    ...config,
    ringBytes: one.ring_bytes ?? config.ringBytes,
    uploadIsLimited: !one.unlimited,
  });
  for (const [place, step] of one.steps.entries()) {
    for (let times = step.times ?? 1; times > 0; times--)
      engine.handle(eventOf(step.event), step.at);
    const outputs = engine.commands.splice(0).map(shown);
    expect(outputs, `step ${place} at ${step.at}: ${JSON.stringify(step.event)}`).toEqual(
      step.expect,
    );
  }
  if (one.figures) expect(figures(engine, one.steps.at(-1).at)).toEqual(one.figures);
});

test.each(suite.cases.map((one: any) => [one.name, one]))(
  "with hashes from the shell: %s",
  (_, one: any) => {
    const [aside, atOnce] = [true, false].map((hashesAside) => {
      const config = browserConfig(one.peer, "demo", false);
      const ringBytes = one.ring_bytes ?? config.ringBytes;
      const engine = new RelayEngine({
        ...config,
        ringBytes,
        uploadIsLimited: !one.unlimited,
        hashesAside,
      });
      const chunks: string[] = [];
      for (const step of one.steps) {
        for (let times = step.times ?? 1; times > 0; times--)
          engine.handle(eventOf(step.event), step.at);
        for (let command = engine.commands.shift(); command; command = engine.commands.shift()) {
          if (command.type === "hash")
            engine.handle(
              { type: "hashed", bytes: command.bytes, hash: hashOf(command.bytes) },
              step.at,
            );
          if (command.type === "publish" && command.publication.type === "chunk")
            chunks.push(shown(command));
        }
      }
      const { corruptChunks, originMismatches } = engine.counters;
      return { chunks, corruptChunks, originMismatches, waiting: engine.hashing.waiting.size };
    });
    expect(aside).toEqual(atOnce);
  },
);
