/** Tests how requests of any player are found in the tree, and how long they wait for it. */
import { expect, test, vi } from "vitest";
import { Catalogue } from "../src/any/catalogue.js";
import { Delivery } from "../src/any/delivery.js";
import { Names } from "../src/players/names.js";
import { Tracks } from "../src/any/tracks.js";
import { wordsFor } from "../src/any/words.js";
import { PARTS_INDEX } from "../src/media/limits.js";
import { Rate } from "../src/players/rate.js";
import { Samples } from "../src/players/samples.js";

const CDN = "https://cdn.example/live";

const object = (sequence: number, uri: string, more: any = {}): any => ({
  length: 1_000,
  durationMs: 2_000,
  chunkHashes: new Uint8Array([sequence]),
  uri,
  ...more,
  key: { track: 0, epoch: 0, kind: "segment", sequence: BigInt(sequence), part: 0, ...more.key },
});
const segments = (from: number, to: number, name = (at: number) => `${CDN}/v0-${at}.m4s`) =>
  Array.from({ length: to - from + 1 }, (_, at) => object(from + at, name(from + at)));
const asked = (url: string, range?: any) => ({ url, range });

function tree(list: any[]) {
  const names = new Names();
  const catalogue = new Catalogue(names, () => [list]);
  const found = (url: string, range?: any) => catalogue.find(asked(url, range))?.key.sequence;
  const prove = (url: string, at: number) =>
    catalogue.prove(url, { length: 1_000, chunkHashes: new Uint8Array([at]) });
  return { names, catalogue, found, prove };
}

test("an object is found by its URL and its range, whatever CMCD says", () => {
  const { found } = tree(segments(1, 5));
  expect(found(`${CDN}/v0-3.m4s?CMCD=bl%3D100`)).toBe(3n);
  expect(found(`${CDN}/v0-4.m4s`, { offset: 0, length: 10 })).toBeUndefined();
  expect(found(`${CDN}/v1-4.m4s`)).toBeUndefined();
  const inOneFile = [1, 2, 3].map((at) =>
    object(at, `${CDN}/all.mp4`, { byteRange: { offset: at * 1_000, length: 1_000 } }),
  );
  expect(tree(inOneFile).found(`${CDN}/all.mp4`, { offset: 2_000, length: 1_000 })).toBe(2n);
  expect(tree(inOneFile).found(`${CDN}/all.mp4`)).toBeUndefined();
});

test.each([3, 5, 8])("names that return after %i segments never give an old one", (wrap) => {
  const name = (at: number) => `${CDN}/${at % wrap}.ts`;
  for (let newest = 1; newest < 20; newest++)
    expect(tree(segments(1, newest, name)).found(name(newest + 1))).toBeUndefined();
});

test("after a restart of the packager, a name that the player has had is not found", () => {
  const { found } = tree(segments(0, 9));
  expect(found(`${CDN}/v0-9.m4s`)).toBe(9n);
  expect(found(`${CDN}/v0-1.m4s`)).toBeUndefined();
});

test("only differences between URLs that equal bytes have proven are accepted", () => {
  const { found, prove, names } = tree(segments(1, 9, (at) => `${CDN}/v0-${at}.m4s?t=signer`));
  const own = (at: number, token: string, host = "edge.example") =>
    `https://${host}/me/live/v0-${at}.m4s?t=${token}`;
  expect(found(own(3, "a"))).toBeUndefined();
  expect(prove(own(3, "a"), 77)).toBe(false);
  expect(prove(own(3, "a"), 3)).toBe(true);
  expect([found(own(4, "a")), found(own(5, "b"))]).toEqual([4n, undefined]);
  expect(prove(own(5, "b"), 5)).toBe(true);
  expect([found(own(6, "c")), found(own(7, "c", "ads.example"))]).toEqual([6n, undefined]);
  expect(names.ownUrl(`${CDN}/v0-8.m4s?t=signer`)).toBe(own(8, "b"));
});

test("only later segments of the same rendition are expected", () => {
  const { catalogue } = tree(segments(5, 9));
  const files = ["v0-10.m4s", "v0-2.m4s", "v1-10.m4s", "init.mp4"];
  const expected = files.map((file) => catalogue.before(asked(`${CDN}/${file}`)) !== undefined);
  expect(expected).toEqual([true, false, false, false]);
});

test("a segment's track is the one with the most similar URLs", async () => {
  const request = vi.fn(async (url: string) => {
    const name = /(\w+)\.m3u8/.exec(url)![1];
    return new Response(`#EXTM3U\n#EXTINF:2,\n${name}seg8.ts\n#EXTINF:2,\n${name}seg9.ts\n`);
  });
  const example = (at: number) => `example=${encodeURIComponent(`${CDN}/a/${at}.m4s`)}`;
  const all: any[] = [
    ...["v0", "v1"].map((name) => ({ name, uri: `${CDN}/${name}.m3u8` })),
    { name: "a0", uri: `${CDN}/x.mpd#representation=a&${example(1)}&${example(2)}` },
  ];
  const tracks = new Tracks(new Names(), request);
  const of = async (url: string) => {
    const found = await tracks.of(url, all);
    return found && [found.track.name, found.isExact];
  };
  expect(await of(`${CDN}/v1seg10.ts`)).toEqual(["v1", true]);
  expect(await of(`${CDN}/a/12345.m4s`)).toEqual(["a0", true]);
  expect(await of("https://edge.example/token/v0seg10.ts")).toEqual(["v0", false]);
  expect(await of("https://ads.example/spots/car_720p_1.mp4")).toBeUndefined();
  expect(request).toHaveBeenCalledTimes(2);
});

/** Starts a delivery. `step` lets time pass, and returns the replies other than `wait`. */
function deliver(
  list: any[],
  url: string,
  { buffer = 6_000, hasLower = false, adapts = true } = {},
) {
  let now = 0;
  const [held, replies] = [new Set<any>(), [] as any[]];
  const viewer = {
    hasSession: true,
    want: vi.fn(() => true),
    isUnreadable: () => false,
    loaded: () => 0,
    read: (key: any) => (held.has(key) ? new ArrayBuffer(1_000) : undefined),
  };
  const rate = new Rate();
  rate.measured(1_000_000, 200_000);
  const source = {
    ...{ viewer, rate, adapts, catalogue: tree(list).catalogue, buffer: () => buffer - now },
    ...{ hasLower: () => hasLower, probes: () => false, samples: () => undefined },
  };
  const delivery = new Delivery(
    source,
    asked(url),
    (reply) => replies.push(reply),
    () => now,
  );
  const step = (ms: number) => {
    now += ms;
    delivery.look();
    return replies.splice(0).filter(({ type }) => type !== "wait");
  };
  return { step, held, viewer };
}

test("a segment that is not signed yet is awaited, and sent at the network's pace", () => {
  const list = segments(1, 5);
  const { step, held, viewer } = deliver(list, `${CDN}/v0-6.m4s`);
  expect(step(500)).toEqual([]);
  list.push(...segments(6, 6));
  expect(step(100)).toEqual([]);
  expect(viewer.want).toHaveBeenCalledExactlyOnceWith(list[5].key, 4_100);
  held.add(list[5].key);
  expect(step(100)).toMatchObject([{ type: "bytes", ms: 200, total: 1_000 }, { type: "end" }]);
});

test("a player that has little left gets a segment faster", () => {
  const list = segments(1, 5);
  const { step, held } = deliver(list, `${CDN}/v0-5.m4s`, { buffer: 100 });
  held.add(list[4].key);
  expect(step(0)).toMatchObject([{ type: "bytes", ms: 50 }, { type: "end" }]);
});

test.each([
  ["v0-6", { buffer: 0 }, 0],
  ["v0-6", { buffer: 2_000 }, 1_300],
  ["v0-6", {}, 4_000],
  ["v0-6", { hasLower: true }, 1_200],
  ["v0-5", { buffer: 2_000 }, 6_000],
  ["v1-5", {}, 0],
])("%s with %o is read from the CDN after %i ms", (name, options, after) => {
  const { step } = deliver(segments(1, 5), `${CDN}/${name}.m4s`, options);
  if (after > 0) expect(step(0)).toEqual([]);
  if (after > 0) expect(step(after - 1)).toEqual([]);
  expect(step(1)).toEqual([{ type: "cdn" }]);
});

test("a segment that grows is sent part by part", () => {
  const track = PARTS_INDEX;
  const part = (sequence: number, part: number) =>
    object(sequence, `${CDN}/${sequence}.m4s`, {
      key: { track, kind: "part", part },
      durationMs: 1_000,
      byteRange: { offset: part * 1_000, length: 1_000 },
    });
  const list = [part(1, 0), part(1, 1), part(2, 0)];
  const { step, held } = deliver(list, `${CDN}/2.m4s`);
  held.add(list[2].key);
  expect(step(0)).toMatchObject([{ type: "bytes", total: undefined }]);
  list.push(part(2, 1));
  held.add(list[3].key);
  expect(step(900)).toMatchObject([{ type: "bytes" }]);
  list.push(object(2, `${CDN}/2.m4s`, { key: { track }, length: 0 }));
  expect(step(10)).toEqual([{ type: "end" }]);
});

test.each([
  ["the same bytes", 9_000, -1, 206, true],
  ["another beginning", 9_000, 700, 206, false],
  ["another end", 9_000, 8_999, 206, false],
  ["a longer file", 9_001, -1, 206, false],
  ["a shorter file", 8_999, -1, 206, false],
  ["a server without ranges", 9_000, -1, 200, false],
  ["a blackout", 9_000, -1, 403, false],
])("samples of %s", async (_, length, changed, status, isSame) => {
  const own = Uint8Array.from({ length }, (_, at) => Number(at === changed));
  const samples = new Samples({ length: 9_000, byteRange: undefined }, async ({ headers }: any) => {
    const [from, to] = headers.Range.match(/\d+/g).map(Number);
    return new Response(own.slice(from, to + 1), { status });
  });
  expect(samples.confirm(new ArrayBuffer(9_000))).toBe(false);
  await samples.done;
  expect([samples.confirm(new ArrayBuffer(9_000)), samples.lacksRanges]).toEqual([
    isSame,
    status === 200,
  ]);
});

test("the question follows the page's language, and the page's own words come first", () => {
  for (const tag of "de-AT es fr it ja nl pl pt_BR ru tr ZH".split(" ")) {
    const words = wordsFor(tag, {});
    expect(words.lang).toBe(tag.slice(0, 2).toLowerCase());
    expect(Object.values(words)).not.toContain("");
  }
  expect(wordsFor("fi", { yes: "Jaa" })).toMatchObject({
    lang: "en",
    yes: "Jaa",
    no: "No, thanks",
  });
});

test.each([true, false])("a part is paced only if there are other variants: %s", (adapts) => {
  const list = [1, 2].map((at) =>
    object(at, `${CDN}/part${at}.mp4`, { key: { track: PARTS_INDEX, kind: "part" } }),
  );
  const { step, held } = deliver(list, `${CDN}/part2.mp4`, { adapts });
  held.add(list[1].key);
  const [{ type, ms }] = step(0);
  expect([type, ms > 0]).toEqual(["bytes", adapts]);
});
