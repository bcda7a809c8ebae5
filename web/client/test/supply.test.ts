/** Tests how a player's requests are answered, and what the viewer receives for them. */
import { expect, test, vi } from "vitest";
import { PARTS } from "../src/constants/model/ids.js";
import { joined } from "../src/players/joined.js";
import { CDN, LENGTH, bytesOf, pass, tree, urlOf } from "./tree.js";

const LADDER = [250_000, 500_000];
/** At this rate, a segment takes 200 ms. */
const FAST = LENGTH * 40;

test("a segment that is not signed yet is awaited, and the engine gets its deadline", async () => {
  const { ask, sign, hold, viewer } = tree();
  const { replies } = ask(urlOf(36), { buffer: 3_000 });
  await pass(500);
  const key = sign(36);
  await pass(100);
  expect(viewer.want).toHaveBeenCalledExactlyOnceWith(key, 2_500);
  expect(replies).toEqual([]);
  hold(key);
  await pass(0);
  expect(replies).toMatchObject([{ type: "bytes", ms: 0, total: LENGTH }, { type: "end" }]);
});

test.each([
  ["as long as from the CDN", 0, 6_000, 200],
  ["as long from its first byte after a wait", 150, 6_000, 200],
  ["less time if the buffer is short", 0, 100, 50],
])("for an adaptive player, a segment takes %s", async (_, wait, buffer, ms) => {
  const { ask, sign, hold, measure } = tree(LADDER);
  measure(FAST);
  const key = sign(36, 1);
  const { replies } = ask(urlOf(36, 1), { buffer });
  await pass(wait);
  hold(key);
  await pass(0);
  expect(replies).toMatchObject([{ type: "bytes", ms }, { type: "end" }]);
});

test.each([
  ["unsigned, without a buffer", [500_000], urlOf(36), 0, 0],
  ["unsigned, with a short buffer", [500_000], urlOf(36), 2_000, 1_300],
  ["unsigned", [500_000], urlOf(36), 6_000, 4_000],
  ["unsigned, with a lower rendition", LADDER, urlOf(36, 1), 6_000, 1_200],
  ["unsigned, while the player switches up", LADDER, urlOf(36), 6_000, 0],
  ["signed, but stuck", [500_000], urlOf(35), 2_000, 6_000],
  ["an ad", [500_000], `${CDN}/ad-36.m4s`, 6_000, 0],
])("a segment that is %s goes to the CDN in time", async (_, bitrates, url, buffer, after) => {
  const { ask, measure } = tree(bitrates);
  measure(FAST);
  const { replies } = ask(url, { buffer });
  if (after > 0) await pass(after - 1);
  expect(replies).toEqual([]);
  await pass(1);
  expect(replies).toEqual([{ type: "cdn" }]);
});

test.each([
  ["the viewer has left", (it: any) => (it.viewer.counters = undefined)],
  ["the engine cannot fetch it", (it: any) => (it.viewer.isUnreadable = () => true)],
  ["the signer is silent", (it: any) => it.publish({ type: "bypass", track: "v0", active: true })],
])("a request stops waiting if %s", async (_, happen) => {
  const it = tree();
  const { replies } = it.ask(urlOf(35));
  await pass(300);
  happen(it);
  await pass(100);
  expect(replies).toEqual([{ type: "cdn" }]);
  expect(it.viewer.playerFetches).toHaveBeenCalledOnce();
});

test("when the connection collapses, the tree stops and the CDN sends only the rest", async () => {
  const { ask, sign, hold, measure, received, cdn } = tree(LADDER);
  measure(FAST);
  hold(sign(36, 1), LENGTH / 2);
  const answer = cdn.getMockImplementation()!;
  cdn.mockImplementation(
    (...all) => new Promise((done) => setTimeout(done, 2_000, answer(...all))),
  );
  const { replies } = ask(urlOf(36, 1));
  await pass(500);
  expect([received(), replies.length]).toEqual(["v1", 1]);
  await pass(2_400);
  expect(received()).toBe("*none");
  await pass(2_000);
  expect(cdn.mock.calls.map(([, init]) => init.headers.Range)).toEqual(["bytes=61184-122879"]);
  expect(replies.pop()).toEqual({ type: "end" });
  const body = joined(replies.map(({ body }) => new Uint8Array(body)));
  expect(Buffer.from(body).equals(bytesOf(36))).toBe(true);
  expect(received()).toBe("*none");
  measure(FAST);
  await pass(0);
  expect(received()).toBe("v1");
});

test("an unusual silence sends the request to the CDN, and a fast CDN keeps the viewer's place", async () => {
  const { ask, sign, hold, measure, received } = tree(LADDER);
  measure(FAST);
  for (let sequence = 36; sequence < 56; sequence++) {
    hold(sign(sequence, 1));
    ask(urlOf(sequence, 1));
    await pass(2_000);
  }
  sign(56, 1);
  const { replies, fetched } = ask(urlOf(56, 1));
  await pass(600);
  expect(replies).toEqual([{ type: "cdn" }]);
  fetched(bytesOf(56).buffer, 200, false);
  await pass(2_000);
  expect(received()).toBe("v1");
});

test("a segment that the player has fetched before it was signed is cancelled at the parent", async () => {
  const { ask, sign, viewer } = tree();
  ask(urlOf(36), { buffer: 0 });
  await pass(500);
  const key = sign(36);
  await pass(0);
  expect(viewer.playerFetches).toHaveBeenCalledExactlyOnceWith(key);
});

test("a response is not continued from another file", async () => {
  const { ask, sign, hold, measure, cdn } = tree(LADDER);
  measure(FAST);
  hold(sign(36, 1), LENGTH / 2);
  cdn.mockResolvedValue(new Response(bytesOf(7).slice(LENGTH / 2 - 256), { status: 206 }));
  const { replies } = ask(urlOf(36, 1));
  await pass(2_200);
  expect(replies.map(({ type }) => type)).toEqual(["bytes", "cdn"]);
});

test("the viewer receives live for a player 30 s behind, but not after a rewind of 60 s", async () => {
  const { ask, supply, received } = tree();
  const seen = [];
  for (const sequence of [20, 20, 20, 5, 5, 5, 34]) {
    ask(urlOf(sequence));
    await pass(5_000);
    seen.push(received());
    expect(!supply.proxy.participation.poll(performance.now(), true)).toBe(true);
  }
  expect(seen).toEqual(["v0", "v0", "v0", "*none", "*none", "*none", "v0"]);
});

test("a segment that grows is sent part by part", async () => {
  const { ask, sign, hold, objects } = tree();
  ask(urlOf(35)).cancel();
  objects.length = 0;
  const part = (sequence: number, part: number) =>
    sign(sequence, 0, {
      key: { track: PARTS, kind: "part", part },
      durationMs: 1_000,
      byteRange: { offset: part * LENGTH, length: LENGTH },
    });
  for (const key of [part(36, 0), part(36, 1), part(37, 0)]) hold(key);
  const { replies } = ask(urlOf(37));
  await pass(900);
  expect(replies.splice(0)).toMatchObject([{ type: "bytes", total: undefined }]);
  hold(part(37, 1));
  await pass(10);
  expect(replies.splice(0)).toMatchObject([{ type: "bytes" }]);
  sign(37, 0, { key: { track: PARTS }, length: 0 });
  await pass(0);
  expect(replies).toEqual([{ type: "end" }]);
});

test("after steering, samples confirm each segment, and the engine uses the player's CDN", async () => {
  const { ask, sign, hold, supply, cdn, engineFetches } = tree();
  const other = (sequence: number) => urlOf(sequence).replace("cdn.", "other.");
  ask(other(35)).fetched(bytesOf(35).buffer, 10, false);
  await vi.waitUntil(() => supply.proxy.participation.hasTaken);
  hold(sign(36));
  const { replies } = ask(other(36));
  await pass(100);
  expect(replies.map(({ type }) => type)).toEqual(["bytes", "end"]);
  await engineFetches(urlOf(37), {});
  expect(cdn.mock.calls.map(([url]) => url)).toEqual([36, 36, 37].map(other));
});

test.each([
  [403, 2],
  [503, 1],
])("after a %i at the player's CDN, the engine has tried %i URLs", async (status, tried) => {
  const { ask, supply, cdn, engineFetches } = tree();
  const other = (sequence: number) => urlOf(sequence).replace("cdn.", "other.");
  ask(other(35)).fetched(bytesOf(35).buffer, 10, false);
  await vi.waitUntil(() => supply.proxy.participation.hasTaken);
  cdn.mockResolvedValueOnce(new Response(null, { status }));
  await engineFetches(urlOf(37), {});
  expect(cdn.mock.calls.map(([url]) => url)).toEqual([other(37), urlOf(37)].slice(0, tried));
});

test("a request goes on waiting while its player is paused", async () => {
  const { ask } = tree();
  const { replies } = ask(urlOf(36), { deadline: () => 2_000 });
  await pass(3_900);
  expect(replies).toEqual([]);
  await pass(100);
  expect(replies).toEqual([{ type: "cdn" }]);
});

test("a viewer with a cookie and bytes of its own gets nothing from the tree, and says so", async () => {
  const { ask, sign, hold, viewer } = tree();
  hold(sign(36));
  const { replies, fetched } = ask(urlOf(36), { hasCredentials: true });
  await pass(0);
  expect(replies).toEqual([{ type: "cdn" }]);
  fetched(bytesOf(36).fill(0, 70_000, 70_001).buffer, 10, false);
  await vi.waitFor(() => expect(viewer.setFindings).toHaveBeenLastCalledWith(true, false, 0));
});

test("responses from before joining count as proof", async () => {
  const { ask, sign, hold, supply } = tree();
  for (const sequence of [36, 37]) hold(sign(sequence));
  ask(urlOf(35)).cancel();
  for (let sequence = 31; sequence <= 36; sequence++) {
    const request = { url: urlOf(sequence), hasCredentials: true };
    supply.fetchedEarly({ kind: "variant" }, request, bytesOf(sequence).buffer, false);
  }
  await vi.waitUntil(() => supply.proxy.participation.hasTaken && !supply.proxy.has("isProving"));
  const { replies } = ask(urlOf(37), { hasCredentials: true });
  await pass(100);
  expect(replies.map(({ type }) => type)).toEqual(["bytes", "end"]);
});

test("a rendition that the budget withholds stays wanted until it is assigned again", async () => {
  const { ask, supply, measure, received } = tree(LADDER);
  const sources = [{ track: "v0" }];
  vi.spyOn(supply.viewer, "statistics").mockReturnValue({ sources } as any);
  measure(FAST);
  ask(urlOf(35, 1)).cancel();
  expect(supply.proxy.reception.isLowered(performance.now())).toBe(false);
  await pass(4_000);
  expect(supply.proxy.reception.isLowered(performance.now())).toBe(true);
  ask(urlOf(35)).cancel();
  await pass(0);
  expect([supply.proxy.reception.isLowered(performance.now()), received()]).toEqual([
    true,
    "v0,v1",
  ]);
  sources.push({ track: "v1" });
  expect(supply.proxy.reception.isLowered(performance.now())).toBe(false);
});

test("a silence counts from the last chunk, even if that came before the request", async () => {
  const { ask, sign, hold, measure } = tree(LADDER);
  measure(FAST);
  hold(sign(36, 1), LENGTH / 2);
  await pass(2_500);
  const { replies } = ask(urlOf(36, 1));
  await pass(0);
  expect(replies).toEqual([{ type: "cdn" }]);
});

test.each([
  [[], ["cdn"]],
  [["child"], ["bytes", "end"]],
])("with the children %j, the segment after an unread one brings %j", async (children, types) => {
  const { ask, sign, hold, supply } = tree();
  vi.spyOn(supply.viewer, "statistics").mockReturnValue({ children } as any);
  sign(36, 0, { isUnread: true, length: 0 });
  const { replies } = ask(urlOf(37));
  await pass(500);
  hold(sign(37));
  await pass(0);
  expect(replies.map(({ type }) => type)).toEqual(types);
});

test("a player that switches up still waits for a signature if the CDN is full", async () => {
  const { ask, measure, supply } = tree(LADDER);
  vi.spyOn(supply.admission, "sparesCdn", "get").mockReturnValue(true);
  measure(FAST);
  const { replies } = ask(urlOf(36));
  await pass(1_000);
  expect(replies).toEqual([]);
});

test.each([
  ["has reached the best rendition", 1, 2_000],
  ["has had time to switch up", 0, 30_000],
])(
  "after a narrow phase, the viewer receives nothing until its player %s",
  async (_, track, ms) => {
    const { ask, measure, received } = tree(LADDER);
    ask(urlOf(35)).cancel();
    measure(400_000);
    measure(FAST);
    await pass(ms);
    ask(urlOf(35, track)).cancel();
    await pass(0);
    expect(received()).toBe("*none");
    measure(FAST);
    await pass(0);
    expect(received()).toBe(`v${track}`);
  },
);

test("the engine's margin for a long segment does not use up an adaptive player's patience", async () => {
  const { ask, sign, measure, viewer } = tree(LADDER);
  measure(FAST);
  const key = sign(36, 1, { durationMs: 6_000 });
  ask(urlOf(36, 1), { buffer: 15_000 });
  await pass(0);
  const [wait, fromCdn, margin] = [3_600, 200, 3_000];
  expect(viewer.want).toHaveBeenCalledExactlyOnceWith(key, wait + fromCdn + margin);
});

test.each([
  ["waits for its track while it has the time", true, 4_000, 1_500],
  ["does not wait before it plays", true, 2_000, 0],
  ["does not wait if it would take that for a slow connection", false, 4_000, 0],
])("the player of a viewer that is joining %s", async (_, isTimeReported, buffer, after) => {
  const { ask, supply, objects } = tree();
  ask(urlOf(35)).cancel();
  objects.length = 0;
  supply.proxy.handle(["joined"], performance.now());
  const { replies } = ask(urlOf(36), { buffer, isTimeReported });
  if (after > 0) await pass(after - 1);
  expect(replies).toEqual([]);
  await pass(60);
  expect(replies).toEqual([{ type: "cdn" }]);
  // Without descriptors, later requests must not use the buffer up.
  await pass(3_000);
  const later = ask(urlOf(37), { buffer, isTimeReported });
  await pass(0);
  expect(later.replies).toEqual([{ type: "cdn" }]);
});
