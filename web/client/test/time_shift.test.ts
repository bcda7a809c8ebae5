/** Tests viewers behind live: the engine, the player's requests, and which recordings take part. */
import { readFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { Recordings } from "../src/any/recordings.js";
import { RelayEngine } from "../src/engine/relay_engine.js";
import { spanOf } from "../src/engine/shift.js";
import { browserConfig, type Event } from "../src/engine/types.js";
import { verify } from "../src/media/noble.js";
import { segmentKey } from "../src/media/object.js";
import { trustedKeys } from "../src/media/statement.js";
import { TimeShift } from "../src/players/time_shift.js";
import { LENGTH, bytesOf, pass, tree, urlOf } from "./tree.js";

const suite = JSON.parse(
  readFileSync(new URL("../../../proto/conformance/relay.json", import.meta.url), "utf8"),
);
const unhex = (digits: string) => new Uint8Array(Buffer.from(digits, "hex"));
const FAR = 600_000;

/** An engine whose player has gone to segment 3, which is unread. */
function rewound() {
  const [engine, key] = [
    new RelayEngine(browserConfig("0000000000000010", "demo", false)),
    segmentKey(0, 0, 3n),
  ];
  const tell = (event: Event) => {
    engine.handle(event, 0);
    return engine.commands
      .splice(0)
      .map(({ type }) => type)
      .filter((it) => it.endsWith("feed"));
  };
  const sign = (name: string) =>
    tell({ type: "feed", event: { type: "statement", encoded: unhex(suite.statements[name]) } });
  const seek = (sequence: bigint) =>
    tell({ type: "player_seeks", place: { track: 0, file: "", offset: 0, sequence } });
  tell({ type: "welcome", incarnation: 1n, keys: trustedKeys([unhex(suite.public_key)], verify) });
  sign("master");
  expect(seek(3n)).toEqual(["move_feed"]);
  tell({ type: "feed", event: { type: "located", object: key } });
  sign("unread3");
  return { engine, key, tell, sign, seek };
}

test.each([
  [0, 150_000],
  [1, 0],
])("of a download with %i wrong bits, %i bytes are shared once it is signed", (wrong, shared) => {
  const { engine, tell, sign } = rewound();
  const body = Uint8Array.from({ length: 150_000 }, (_, at) => (39 + at) % 251);
  body[149_999]! ^= wrong;
  tell({ type: "player_loaded", body });
  expect(engine.ring.bytes).toBe(0);
  sign("s3");
  expect(engine.ring.bytes).toBe(shared);
});

test("the feed follows the player, and is live again when a track is wanted", () => {
  const { engine, tell, sign, seek } = rewound();
  ["s10", "s11"].forEach(sign);
  expect([10n, 11n].map(seek)).toEqual([[], ["move_feed"]]);
  expect([spanOf(engine)?.position, engine.held()]).toEqual([11n, []]);
  expect(tell({ type: "tracks_wanted", tracks: ["main"] })).toEqual(["close_feed", "open_feed"]);
});

test.each([
  ["a rewind lasts until the player is near live", [false], [40, 50, 20, NaN, 6], [0, 1, 1, 1, 0]],
  ["a live viewer stays in the tree to the end", [false, true], [2, 0], [0, 0]],
  ["a replay never becomes live", [false, true], [50, 0], [1, 1]],
  ["a short recording is not live", [true], [10], [1]],
])("%s", (_, ends, seconds, expected) => {
  const shift = new TimeShift();
  for (const end of ends) shift.headed(end);
  const seen = seconds.map((behind) => {
    shift.requested(behind * 1_000, 45_000, 2_000);
    return Number(shift.isActive);
  });
  expect(seen).toEqual(expected);
});

test.each([5, 33])(
  "after a seek, segment %i comes from the CDN at once, and is shared",
  async (sequence) => {
    const { ask, viewer, received, supply } = tree();
    supply.count(7);
    const { replies, fetched } = ask(urlOf(sequence), { behind: FAR, buffer: 0 });
    await pass(0);
    expect([replies, received()]).toEqual([[{ type: "cdn" }], "*none"]);
    expect(viewer.playerSeeks.mock.calls).toMatchObject([[{ file: `v0-${sequence}.m4s` }]]);
    fetched(bytesOf(sequence).buffer, 10, false);
    await pass(400);
    expect(viewer.playerLoaded).not.toHaveBeenCalled();
    await pass(100);
    expect(viewer.playerLoaded).toHaveBeenCalledOnce();
    expect(supply.countShifted().shiftedFromCdn).toBe(LENGTH);
  },
);

test("a player with a buffer waits for the descriptor, and stays a minute after it has played", async () => {
  const { ask, sign, hold, supply } = tree();
  const { replies } = ask(urlOf(90), { behind: FAR, buffer: 20_000 });
  await pass(500);
  hold(sign(90));
  await pass(100);
  expect(replies.map(({ type }) => type)).toEqual(["bytes", "end"]);
  let seconds = 0;
  for (; seconds < 100 && !supply.proxy.participation.poll(performance.now(), true); seconds++)
    await pass(1_000);
  expect(seconds).toBe(80);
});

test.each([
  [36, ["bytes", "end"]],
  [99, ["cdn"]],
])("if the CDN has sent the bytes of %i for segment 36, the next gets %j", async (own, next) => {
  const { ask, sign, hold } = tree();
  sign(36);
  hold(sign(37));
  sign(38, 0, { isUnread: true, length: 0 });
  const first = ask(urlOf(36), { behind: FAR, buffer: 0 });
  await pass(0);
  first.fetched(bytesOf(own).buffer, 10, false);
  const { replies } = ask(urlOf(37), { behind: FAR, buffer: 20_000 });
  await vi.waitFor(() => expect(replies.map(({ type }) => type)).toEqual(next));
});

test.each([
  [true, ["cdn"]],
  [false, ["bytes", "end"]],
])(
  "if the front end misses the start (%s), the first signed segment gets %j",
  async (missesStart, first) => {
    const { ask, sign, hold } = tree();
    const answers = [];
    for (const sequence of [36, 37]) {
      const key = sign(sequence);
      const { replies } = ask(urlOf(sequence), { behind: FAR, buffer: 20_000, missesStart });
      await pass(100);
      hold(key);
      await pass(0);
      answers.push(replies.map(({ type }) => type));
    }
    expect(answers).toEqual([first, ["bytes", "end"]]);
  },
);

test("a request goes to the CDN when the signer retracts its object", async () => {
  const { ask, objects } = tree();
  const { replies } = ask(urlOf(35), { behind: FAR, buffer: 20_000 });
  await pass(100);
  expect(replies).toEqual([]);
  objects.pop();
  await pass(100);
  expect(replies).toEqual([{ type: "cdn" }]);
});

test("only one request waits for a node that describes nothing", async () => {
  const { ask } = tree();
  for (const wait of [3_000, 0]) {
    const { replies } = ask(urlOf(5), { behind: FAR, buffer: 20_000 });
    await pass(wait);
    expect(replies).toEqual([{ type: "cdn" }]);
  }
});

test.each([
  [true, 0],
  [undefined, 2],
])(
  "a long buffer grows slowly, unless an adaptive player would notice (%s)",
  async (isTimeReported, early) => {
    const { ask, sign, hold, measure } = tree([500_000, 250_000]);
    measure(LENGTH * 40);
    hold(sign(36));
    const { replies } = ask(urlOf(36), { behind: FAR, buffer: 60_000, isTimeReported });
    await pass(1_900);
    expect(replies).toHaveLength(early);
    await pass(100);
    expect(replies).toHaveLength(2);
  },
);

test.each([
  ["https://other.example/token/news/all.m3u8?secret", true],
  ["https://cdn.example/film/all.m3u8", false],
])("%s is the channel's recording: %s", async (playlist, expected) => {
  const node = vi.fn(async () => Response.json({ source: "https://cdn.example/news/all.m3u8" }));
  vi.stubGlobal("fetch", node);
  vi.useRealTimers();
  const recordings = new Recordings({ endpoints: ["https://node"], channel: "news" });
  recordings.note(playlist);
  expect(await recordings.confirms("blob:1")).toBe(expected);
  await recordings.confirms("blob:1");
  expect(node).toHaveBeenCalledExactlyOnceWith(
    "https://node/stream?channel=news",
    expect.anything(),
  );
});
