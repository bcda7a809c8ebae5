/** Tests URLs as real services write them: which stand for the same bytes, and which never do. */
import type { Descriptor } from "@espalier/client";
import { expect, test } from "vitest";
import type { Digest } from "@espalier/client/internal";
import { Matcher, type Listed } from "../src/matcher.js";

/** A URL with `N` for a segment's number. */
type Form = string;

const START = Date.parse("2026-01-01T00:00:00Z");
const hashOf = (text: string): Uint8Array =>
  Uint8Array.from({ length: 32 }, (_, index) => text.charCodeAt(index % text.length) ^ index);

interface Place {
  readonly track?: number;
  readonly run?: number;
  readonly dateMs?: number | undefined;
  readonly bytes?: string;
}

const numbered = (form: Form, sequence: number): string => form.replaceAll("N", String(sequence));

function object(form: Form, sequence: number, place: Place = {}): Descriptor {
  const { track = 0, run = 0, bytes = `${track}/${sequence}` } = place;
  return {
    type: "object",
    key: { track, epoch: 0, kind: "segment", sequence: BigInt(sequence), part: 0 },
    length: 1_000,
    chunkHashes: hashOf(bytes),
    durationMs: 2_000,
    programDateTimeMs: "dateMs" in place ? place.dateMs : START + sequence * 2_000,
    lines: [],
    keyLines: [],
    initSequence: undefined,
    discontinuitySequence: BigInt(run),
    uri: numbered(form, sequence),
    byteRange: undefined,
  };
}

function listed(form: Form, sequence: number, place: Place = {}): Listed {
  return {
    kind: "segment",
    playlist: `main/${place.track ?? 0}`,
    uri: numbered(form, sequence),
    byteRange: undefined,
    sequence,
    discontinuity: place.run ?? 0,
    durationMs: 2_000,
    dateMs: "dateMs" in place ? place.dateMs : START + sequence * 2_000,
  };
}

const digest = (bytes: string): Digest => ({ length: 1_000, chunkHashes: hashOf(bytes) });

const track = (form: Form, place: Place = {}): Descriptor[] =>
  [5, 6, 7, 8].map((sequence) => object(form, sequence, place));

/** Returns a matcher that has learned from segment 5 under both forms of URLs. */
function shown(own: Form, tree: Form, cuts: readonly string[] = []): Matcher {
  const matcher = new Matcher();
  matcher.names.cut(cuts);
  expect(matcher.prove(listed(own, 5), digest("0/5"), track(tree))?.key.sequence).toBe(5n);
  return matcher;
}

const SERVICES: readonly (readonly [string, Form, Form])[] = [
  [
    "CloudFront, signed queries",
    "https://d1.cloudfront.net/live/seg_N.ts?Expires=17&Signature=abN~c&Key-Pair-Id=K1",
    "https://d1.cloudfront.net/live/seg_N.ts?Expires=18&Signature=xyN_z&Key-Pair-Id=K1",
  ],
  [
    "Akamai, a token in the query",
    "https://a.akamaized.net/hls/live/1/v1/N.ts?hdnts=exp=17~acl=/*~hmac=aa",
    "https://a.akamaized.net/hls/live/1/v1/N.ts?hdnts=exp=18~acl=/*~hmac=bb",
  ],
  [
    "Akamai, a token in the path",
    "https://a.akamaized.net/hdntl=exp=17~acl=%2f*~hmac=aa/live/v1/N.ts",
    "https://a.akamaized.net/hdntl=exp=18~acl=%2f*~data=x~hmac=bb/live/v1/N.ts",
  ],
  [
    "Bunny, a token in the path of viewers only",
    "https://v.b-cdn.net/bcdn_token=Ab-c_d&expires=17&token_path=%2Flive%2F/live/v1/N.ts",
    "https://v.b-cdn.net/live/v1/N.ts",
  ],
  [
    "Wowza, sessions in names",
    "https://w.example/live/s.stream/media-uABC_w123_N.ts",
    "https://w.example/live/s.stream/media-uXYZ_w98765_N.ts",
  ],
  ["another host", "https://cdn-b.example/live/v1/N.ts", "https://origin.example/live/v1/N.ts"],
  [
    "another host and folder",
    "https://edge7.example/s/8f2/live/v1/N.ts",
    "https://origin.example/live/v1/N.ts",
  ],
  ["the same addresses", "https://cdn.example/live/v1/N.ts", "https://cdn.example/live/v1/N.ts"],
];

test.each(SERVICES)("%s: one segment proves the next", (_, own, tree) => {
  const matcher = shown(own, tree);
  expect(matcher.match(listed(own, 6), track(tree))?.key.sequence).toBe(6n);
  expect(matcher.match(listed(own, 7), track(tree))?.key.sequence).toBe(7n);
});

test.each(SERVICES)("%s: an advertisement is not the programme", (_, own, tree) => {
  const matcher = shown(own, tree);
  const elsewhere = "https://ads.example/creative-77/seg_N.ts";
  const samePath = new URL(own);
  samePath.host = "ads.example";
  const sameHost = own.replace(/\/(?=[^/]*N\.ts)/, "/ads-77/");
  for (const [place, form] of [elsewhere, samePath.href, sameHost].entries()) {
    const ad = listed(form, 6, { run: 1 });
    expect(matcher.match(ad, track(tree)), `${place}`).toBeUndefined();
    expect(matcher.match({ ...ad, discontinuity: 0 }, track(tree)), `${place}`).toBeUndefined();
  }
});

test.each(SERVICES.slice(1))("%s: other renditions, after a discontinuity", (_, own, tree) => {
  const matcher = shown(own, tree);
  if (!own.includes("/v1/")) return;
  const low = { track: 1, run: 3 };
  const [lowOwn, lowTree] = [own.replace("/v1/", "/v2/"), tree.replace("/v1/", "/v2/")];
  expect(matcher.match(listed(lowOwn, 6, low), track(lowTree, low))?.key.sequence).toBe(6n);
  expect(matcher.match(listed(lowOwn, 6, low), track(tree)), "another rendition").toBeUndefined();
});

test("a segment does not match without a proof", () => {
  const [, own, tree] = SERVICES[0]!;
  expect(new Matcher().match(listed(own, 5), track(tree))).toBeUndefined();
  expect(new Matcher().prove(listed(own, 5), digest("other"), track(tree))).toBeUndefined();
});

test("two advertisements under the names of one service never match", () => {
  const form = "https://ssai.example/seg/SESSION/ASSET/N.ts";
  const own = (asset: string) => form.replace("SESSION", "s1").replace("ASSET", asset);
  const tree = (asset: string) => form.replace("SESSION", "t1").replace("ASSET", asset);
  const matcher = shown(own("news"), tree("news"));
  const ad = listed(own("ad-4"), 6, { run: 1 });
  expect(matcher.match(ad, track(tree("ad-5"), { run: 1 }))).toBeUndefined();
  expect(matcher.match(ad, track(tree("ad-4"), { run: 1 })), "the same one").toBeDefined();
});

test("signatures for each segment match until a discontinuity, and in a query also after it", () => {
  const query = SERVICES[0]!;
  const signed = shown(query[1], query[2]);
  signed.match(listed(query[1], 6), track(query[2]));
  const later = { run: 2 };
  expect(signed.match(listed(query[1], 8, later), track(query[2], later))).toBeDefined();

  const [own, tree] = ["https://c.example/s=aN/v/N.ts", "https://c.example/s=bN/v/N.ts"];
  const matcher = shown(own, tree);
  expect(matcher.match(listed(own, 6), track(tree))).toBeDefined();
  expect(matcher.match(listed(own, 8, later), track(tree, later))).toBeUndefined();
  const cutting = shown(own, tree, ["/s=[^/]+"]);
  expect(cutting.match(listed(own, 8, later), track(tree, later)), "a rule cuts it").toBeDefined();
});

test("a renewed token matches in the same run, and after the next discontinuity", () => {
  const [first, renewed] = ["https://c.example/k1/v/N.ts", "https://c.example/k2/v/N.ts"];
  const tree = "https://c.example/t/v/N.ts";
  const matcher = shown(first, tree);
  expect(matcher.match(listed(renewed, 6), track(tree))?.key.sequence).toBe(6n);
  const later = { run: 1 };
  expect(matcher.match(listed(renewed, 8, later), track(tree, later))).toBeDefined();
});

test("opaque names do not match, because only their order would support it", () => {
  const uri = (sequence: number, viewer: string) =>
    `https://c.example/seg?u=${viewer}${sequence * 7}`;
  const objects = track("").map((one) => ({
    ...one,
    uri: uri(Number(one.key.sequence), "t"),
    programDateTimeMs: undefined,
  }));
  const own = (sequence: number): Listed => ({ ...listed("", sequence), uri: uri(sequence, "o") });
  const matcher = new Matcher();
  expect(matcher.prove(own(5), digest("0/5"), objects)).toBeDefined();
  expect(matcher.match(own(6), objects)).toBeUndefined();
});

test("a match must have the same position in the stream", () => {
  const [, own, tree] = SERVICES[5]!;
  const matcher = shown(own, tree);
  const known = track(tree);
  expect(matcher.match({ ...listed(own, 6), durationMs: 4_000 }, known)).toBeUndefined();
  expect(matcher.match({ ...listed(own, 6), dateMs: START }, known)).toBeUndefined();
  const byteRange = { offset: 10, length: 1_000 };
  expect(matcher.match({ ...listed(own, 6), byteRange }, known)).toBeUndefined();
  expect(matcher.match({ ...listed(own, 6), dateMs: undefined }, known)).toBeDefined();
});

test("ranges of one file are distinguished by their offsets", () => {
  const range = (sequence: number) => ({ offset: sequence * 1_000, length: 1_000 });
  const objects = track("https://t.example/all.ts").map((one) => ({
    ...one,
    byteRange: range(Number(one.key.sequence)),
  }));
  const own = (sequence: number): Listed => ({
    ...listed("https://c.example/all.ts?k=N", sequence),
    byteRange: range(sequence),
  });
  const matcher = new Matcher();
  expect(matcher.prove(own(5), digest("0/5"), objects)?.key.sequence).toBe(5n);
  expect(matcher.match(own(6), objects)?.key.sequence).toBe(6n);
});

test("init sections match only if all differences between their URLs are proven", () => {
  const init = (uri: string, sequence: number): Descriptor => ({
    ...object("", sequence),
    uri,
    key: { track: 0, epoch: 0, kind: "init", sequence: BigInt(sequence), part: 0 },
  });
  const known = [
    init("https://c.example/init.mp4?r=22&k=t", 5),
    init("https://c.example/init.mp4?r=23&k=t", 7),
  ];
  const own = (uri: string): Listed => ({ ...listed(uri, 9), kind: "init" });
  const matcher = shown("https://c.example/N.m4s?k=o", "https://c.example/N.m4s?k=t");
  const find = (uri: string) => matcher.match(own(uri), known)?.key.sequence;
  expect(find("https://c.example/init.mp4?r=22&k=o")).toBe(5n);
  expect(find("https://c.example/init.mp4?r=23&k=o")).toBe(7n);
  expect(find("https://c.example/init.mp4?r=24&k=o")).toBeUndefined();
});

test("bytes that occur in several segments prove nothing", () => {
  const [, own, tree] = SERVICES[0]!;
  const silent = track(tree, { bytes: "silence" });
  const matcher = new Matcher();
  expect(matcher.prove(listed(own, 5), digest("silence"), silent)).toBeUndefined();
  expect(matcher.match(listed(own, 5), silent)).toBeUndefined();
});

test("after a watermarked segment, nothing matches any more", () => {
  const [, own, tree] = SERVICES[0]!;
  const matcher = shown(own, tree);
  expect(matcher.prove(listed(own, 6), digest("marked"), track(tree))).toBeUndefined();
  expect(matcher.match(listed(own, 7), track(tree))).toBeUndefined();
  matcher.forget();
  expect(matcher.prove(listed(own, 5), digest("0/5"), track(tree))).toBeDefined();
});

test("advertisements shift a viewer's sequence numbers", () => {
  const [, own, tree] = SERVICES[5]!;
  const matcher = shown(own, tree);
  const shifted = { ...listed(own, 7), sequence: 9, discontinuity: 2 };
  expect(matcher.match(shifted, track(tree))?.key.sequence).toBe(7n);
  expect(matcher.offset("main/0")).toBe(2);
});
