import type { Descriptor, MasterHeader, TrackHeader } from "@espalier/client";
import { expect, test, vi } from "vitest";
import { masterPlaylist, mediaPlaylist, asTheTree } from "../src/playlist.js";

vi.stubGlobal("self", globalThis);
const { M3U8Parser } = await import("hls.js");

const header: TrackHeader = {
  type: "track",
  track: 0,
  epoch: 0,
  fromSequence: 0n,
  targetMs: 2_000,
  lines: ["#EXT-X-VERSION:7", "#EXT-X-TARGETDURATION:2"],
  windowSegments: 10,
  endSequence: undefined,
};

const object = (kind: "segment" | "init", sequence: bigint, more = {}): Descriptor => ({
  type: "object",
  key: { track: 0, epoch: 0, kind, sequence, part: 0 },
  length: 4,
  chunkHashes: new Uint8Array(32),
  durationMs: 2_000,
  programDateTimeMs: undefined,
  lines: kind === "segment" ? ["#EXTINF:2.0,"] : [],
  keyLines: [],
  initSequence: kind === "segment" ? 1n : undefined,
  discontinuitySequence: 0n,
  uri: `https://cdn.example/v0/${kind}-${sequence}.m4s`,
  byteRange: undefined,
  ...more,
});
const init = object("init", 1n);

test("the newest consecutive segments are listed with their init section", () => {
  const known = [1n, 2n, 4n, 5n].map((sequence) => object("segment", sequence));
  expect(mediaPlaylist(header, known, () => init).split("\n")).toEqual([
    "#EXTM3U",
    "#EXT-X-VERSION:7",
    "#EXT-X-TARGETDURATION:2",
    "#EXT-X-MEDIA-SEQUENCE:4",
    "#EXT-X-DISCONTINUITY-SEQUENCE:0",
    '#EXT-X-MAP:URI="https://cdn.example/v0/init-1.m4s"',
    "#EXTINF:2.0,",
    "https://cdn.example/v0/segment-4.m4s",
    "#EXTINF:2.0,",
    "https://cdn.example/v0/segment-5.m4s",
    "",
  ]);
});

test("only segments after the last missing init section are listed", () => {
  const known = [4n, 5n].map((sequence) => object("segment", sequence, { initSequence: sequence }));
  const text = mediaPlaylist(header, known, ({ key }) => (key.sequence === 5n ? init : undefined));
  expect(text).toContain("#EXT-X-MEDIA-SEQUENCE:5\n");
  expect(mediaPlaylist(header, known, () => undefined)).toBe("");
});

test("hls.js decrypts what the origin has encrypted, and nothing else", () => {
  const [a, b] = ["a", "b"].map((name) => `#EXT-X-KEY:METHOD=AES-128,URI="${name}",IV=0x1`);
  const drm =
    '#EXT-X-KEY:METHOD=SAMPLE-AES,URI="data:,x",KEYFORMAT="com.apple.streamingkeydelivery"';
  // The keys of each segment, and those of its init section. Two segments share one with the last.
  const table: [string[], string[]][] = [
    [[a!], []],
    [[a!], []],
    [[b!], []],
    [[b!], [a!]],
    [[], []],
    [[b!, drm], []],
    [[b!], []],
  ];
  const sequence = (index: number) => BigInt(index + 1);
  const segments = table.map(([keyLines], index) =>
    object("segment", sequence(index), { keyLines, initSequence: sequence(index) }),
  );
  const text = mediaPlaylist(header, segments, ({ key }) => {
    const shared = [2n, 7n].includes(key.sequence) ? 1n : 0n;
    return object("init", key.sequence - shared, { keyLines: table[Number(key.sequence) - 1]![1] });
  });
  const base = "https://cdn.example/v0/live.m3u8";
  const { fragments } = M3U8Parser.parseLevelPlaylist(text, base, 0, "main" as any, 0, null);
  const keysOf = (levelkeys: object | undefined) =>
    Object.values(levelkeys ?? {}).map(({ uri }: any) => uri.split("/").pop());
  const names = (lines: string[]) => lines.map((line) => /URI="([^"]*)"/.exec(line)![1]);
  expect(fragments.map((it) => [keysOf(it.levelkeys), keysOf(it.initSegment?.levelkeys)])).toEqual(
    table.map(([own, init]) => [names(own), names(init)]),
  );
  expect(fragments[1]?.initSegment).toBe(fragments[0]?.initSegment);
});

test("the first segment has a date, even if the origin's tag is no longer listed", () => {
  const dated = (sequence: bigint, more: object = {}) =>
    object("segment", sequence, { programDateTimeMs: Number(sequence) * 2_000, ...more });
  const dates = (known: Descriptor[]) =>
    mediaPlaylist(header, known, () => init).match(/^.*DATE-TIME.*\n.*/gm);
  const tag = "#EXT-X-PROGRAM-DATE-TIME:1970-01-01T00:00:";
  expect(dates([dated(4n), dated(5n)])).toEqual([`${tag}08.000Z\n#EXTINF:2.0,`]);
  const lines = [`${tag}08Z`, "#EXTINF:2.0,"];
  expect(dates([dated(4n, { lines }), dated(5n)])).toEqual([`${tag}08Z\n#EXTINF:2.0,`]);
  expect(dates([object("segment", 4n)])).toBeNull();
});

test("a master playlist is the origin's, with the URLs of the tracks", () => {
  const tracks = ["v0", "a0"].map((name) => ({ name, uri: `https://cdn.example/${name}.m3u8` }));
  const playlist =
    '#EXTM3U\r\n#EXT-X-MEDIA:TYPE=AUDIO,URI="a0/index.m3u8",NAME="x"\r\n#EXT-X-STREAM-INF:BANDWIDTH=1\r\nv0/index.m3u8\r\n';
  expect(masterPlaylist({ playlist, tracks } as unknown as MasterHeader)).toBe(
    playlist
      .replace("a0/index.m3u8", "https://cdn.example/a0.m3u8")
      .replace("v0/index.m3u8", "https://cdn.example/v0.m3u8"),
  );
  expect(masterPlaylist({ playlist: "", tracks: [] } as unknown as MasterHeader)).toBeUndefined();
  const variant = "#EXT-X-STREAM-INF:BANDWIDTH=1\nv0/index.m3u8\n";
  for (const several of [variant + variant, variant.replace("=1", '=1,PATHWAY-ID="B"')])
    expect(
      masterPlaylist({ playlist: several, tracks } as unknown as MasterHeader),
    ).toBeUndefined();
  const backed = tracks.map((track) => ({ ...track, backupUris: ["https://b.example/v.m3u8"] }));
  expect(masterPlaylist({ playlist, tracks: backed } as unknown as MasterHeader)).toBeUndefined();
});

test("a playlist of whole segments does not offer parts", () => {
  const control = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.0,HOLD-BACK=6";
  const lines = [control, "#EXT-X-PART-INF:PART-TARGET=0.3", ...header.lines];
  const text = mediaPlaylist({ ...header, lines }, [object("segment", 1n)], () => init);
  expect(text).toContain("\n#EXT-X-SERVER-CONTROL:HOLD-BACK=6\n#EXT-X-VERSION:7\n");
  const parts = '#EXT-X-PART:DURATION=0.3,URI="a.0.m4s"\n#EXT-X-PRELOAD-HINT:TYPE=PART,URI="b"\n';
  const bare = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES\n";
  expect(asTheTree(`#EXTM3U\n${bare}#EXTINF:2,\n/a.m4s\n${parts}`, "https://cdn.example/v0/")).toBe(
    "#EXTM3U\n#EXTINF:2,\nhttps://cdn.example/a.m4s\n",
  );
});

test.each(["-26.365,", "two,", ",", "1e9,", "2.5 a title"])(
  "hls.js finds all segments beside a duration of %j",
  (duration) => {
    const lines = [`#EXTINF:${duration}`];
    const known = [1n, 2n, 3n].map((sequence) =>
      object("segment", sequence, sequence === 2n ? { lines } : {}),
    );
    const base = "https://cdn.example/v0/live.m3u8";
    const tree = mediaPlaylist(header, known, () => init);
    for (const text of [tree, asTheTree(tree.replace(/#EXTINF:[^2].*/, lines[0]!), base)]) {
      const { fragments } = M3U8Parser.parseLevelPlaylist(text, base, 0, "main" as any, 0, null);
      expect(fragments.map(({ sn, url }) => [sn, url])).toEqual(
        known.map(({ key, uri }) => [Number(key.sequence), uri]),
      );
    }
  },
);

test("the CDN's playlist is rewritten like the tree's", () => {
  const text = '#EXTM3U\n#EXT-X-MAP:URI="init.mp4",BYTERANGE="9@0"\n#EXTINF:2,\n../a.m4s\n';
  expect(asTheTree(text, "https://cdn.example/v0/live.m3u8")).toBe(
    '#EXTM3U\n#EXT-X-MAP:URI="https://cdn.example/v0/init.mp4",BYTERANGE="9@0"\n#EXTINF:2,\nhttps://cdn.example/a.m4s\n',
  );
  expect(asTheTree("#EXTM3U\nv0.m3u8\n", "https://cdn.example/")).toContain("\nv0.m3u8");
});
