/** Tests the feed with a signer that sends statements about parts only to those who ask for them. */
import { expect, test, vi } from "vitest";
import { PARTS } from "../src/constants/model/ids.js";
import type { FeedEvent } from "../src/engine/types.js";
import {
  FeedMessageSchema,
  WatchStatementsRequestSchema,
  type FeedMessage,
} from "../src/gen/espalier/v1/signer_pb.js";
import { fromBinary, toBinary } from "../src/media/protobuf.js";
import { Feed } from "../src/shell/feed.js";
import { Tokens } from "../src/shell/tokens.js";

function framed(kind: FeedMessage["kind"]): Uint8Array {
  const message = toBinary(FeedMessageSchema, { kind });
  const frame = new Uint8Array(message.length + 5);
  new DataView(frame.buffer).setUint32(1, message.length);
  frame.set(message, 5);
  return frame;
}

function announced(part: number): FeedMessage["kind"] {
  const object = { track: PARTS, epoch: 0, kind: 3, sequence: 7n, part };
  return { case: "announce", value: { object, uri: `https://cdn.example/${part}.m4s` } };
}

/** A signer, with a function for each open feed that sends messages in one piece. */
function signer() {
  const feeds: { parts: boolean; send: (...kinds: FeedMessage["kind"][]) => void }[] = [];
  const open = (_: string, { body, signal }: { body: Uint8Array; signal: AbortSignal }) => {
    const { parts } = fromBinary(WatchStatementsRequestSchema, body.subarray(5));
    const stream = new ReadableStream({
      start(controller) {
        const send = (...kinds: FeedMessage["kind"][]) =>
          controller.enqueue(new Uint8Array(kinds.flatMap((kind) => [...framed(kind)])));
        feeds.push({ parts, send });
        signal.addEventListener("abort", () => controller.error(signal.reason));
      },
    });
    return Promise.resolve(new Response(stream));
  };
  vi.stubGlobal("fetch", open);
  return feeds;
}

const NODE = { endpoint: "https://node.example", tokens: new Tokens("t") };
const CAUGHT_UP: FeedMessage["kind"] = { case: "caughtUp", value: {} };

test("statements about parts come even while the player takes whole segments", async () => {
  const feeds = signer();
  const told: string[] = [];
  const feed = new Feed(NODE, "news", ({ type }) => told.push(type));
  feed.open();
  await vi.waitUntil(() => feeds.length === 1);
  // The signer decides when the feed opens. The player may change to parts at any later time.
  for (const { parts, send } of feeds) send(...(parts ? [announced(0)] : []), CAUGHT_UP);
  await vi.waitUntil(() => told.includes("caught_up"));
  expect(told).toEqual(["opened", "announce", "caught_up"]);
  feed.close();
});

test("a feed tells nothing after it was closed", async () => {
  const feeds = signer();
  const told: FeedEvent["type"][] = [];
  const feed = new Feed(NODE, "news", ({ type }) => {
    told.push(type);
    if (type === "announce") feed.close();
  });
  feed.open();
  await vi.waitUntil(() => feeds.length === 1);
  feeds[0]?.send(announced(0), announced(1), CAUGHT_UP);
  await vi.waitUntil(() => told.includes("announce"));
  feed.open();
  await vi.waitUntil(() => feeds.length === 2);
  feeds[1]?.send(CAUGHT_UP);
  await vi.waitUntil(() => told.includes("caught_up"));
  expect(told).toEqual(["opened", "announce", "opened", "caught_up"]);
  feed.close();
});
