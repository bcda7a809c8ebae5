/** Tests how far behind live a player stays. */
import { beforeEach, expect, test, vi } from "vitest";

vi.stubGlobal("self", globalThis);
const { stayNear } = await import("../src/latency.js");
const { default: Hls } = await import("hls.js");

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["performance"] });
});

const IN_PARTS = {
  live: true,
  fragments: [],
  partList: [{ fragment: { sn: 8 } }],
  partHoldBack: 1.5,
  targetduration: 2,
};
const WHOLE = { ...IN_PARTS, partList: null, partHoldBack: 0 };

/** Returns a simulated player. Its tree has delivered for a while, unless the player `starts`. */
function player(own: object = {}, { starts = false } = {}) {
  const listeners = new Map<string, (event: string, data: object) => void>();
  const media = Object.assign(new EventTarget(), {
    playbackRate: 1,
    paused: false,
    seeking: false,
    currentTime: 0,
    readyState: 4,
  });
  const hls = {
    constructor: Hls,
    config: { lowLatencyMode: true, maxLiveSyncPlaybackRate: 1, ...own },
    latency: 9,
    targetLatency: 6 as number | undefined,
    liveSyncPosition: 107,
    levels: [{ details: { fragmentStart: 60 } }],
    loadLevel: 0,
    on: (event: string, listener: (event: string, data: object) => void) =>
      listeners.set(event, listener),
  };
  const tree = { delivers: false };
  stayNear(hls as any, own, () => tree.delivers);
  listeners.get(Hls.Events.MEDIA_ATTACHED)?.("", { media });
  const loads = (details: object) => {
    listeners.get(Hls.Events.LEVEL_LOADED)?.("", { details });
    return hls.config.maxLiveSyncPlaybackRate;
  };
  if (!starts) {
    loads(IN_PARTS);
    vi.advanceTimersByTime(10_000);
    loads(WHOLE);
    Object.assign(hls, { latency: 9, targetLatency: 6 });
    Object.assign(hls.config, { maxLiveSyncPlaybackRate: 1, ...own });
  }
  const choose = (speed: number) => {
    media.playbackRate = speed;
    media.dispatchEvent(new Event("ratechange"));
  };
  return { hls, media, tree, loads, choose };
}

test("a player stays near live while the stream has parts", () => {
  const { hls, loads } = player();
  loads({ ...IN_PARTS, live: false });
  expect(hls.targetLatency).toBe(6);
  loads({ ...IN_PARTS, partHoldBack: 0 });
  expect(hls.targetLatency, "the stream does not say how near").toBe(6);
  loads(IN_PARTS);
  expect(hls.targetLatency).toBe(1.7);
  loads(WHOLE);
  expect(hls.targetLatency).toBeUndefined();
});

test.each([
  [{}, 1.7, undefined],
  [{ liveSyncDuration: 3 }, 3, 3],
  [{ liveSyncDurationCount: 2 }, 4, undefined],
])("with %o a player of parts begins further behind live", (own, near, whole) => {
  const { hls, tree, loads } = player(own, { starts: true });
  loads(IN_PARTS);
  expect(hls.targetLatency).toBe(near + 1);
  vi.advanceTimersByTime(5_000);
  tree.delivers = true;
  loads(IN_PARTS);
  vi.advanceTimersByTime(2_900);
  loads(IN_PARTS);
  expect(hls.targetLatency, "the tree has just begun").toBe(near + 1);
  vi.advanceTimersByTime(100);
  loads(IN_PARTS);
  expect(hls.targetLatency).toBe(near);
  loads(WHOLE);
  expect(hls.targetLatency).toBe(whole);
  loads(IN_PARTS);
  expect(hls.targetLatency, "it starts only once").toBe(near);
});

test("a player of parts keeps its buffer until it has joined", () => {
  const { hls, loads } = player({}, { starts: true });
  hls.latency = 3.6;
  expect(loads(IN_PARTS)).toBe(1);
  vi.advanceTimersByTime(10_000);
  expect(loads(IN_PARTS)).toBe(1.5);
});

test("a player never begins beyond the page's maximum", () => {
  for (const [most, begins] of [
    [4, 3],
    [3.5, 2.5],
    [2.5, 2],
  ]) {
    const own = { liveSyncDuration: 2, liveMaxLatencyDuration: most };
    const { hls, loads } = player(own, { starts: true });
    loads(IN_PARTS);
    expect(hls.targetLatency).toBe(begins);
  }
});

test("a player catches up after a while even if the tree delivers nothing", () => {
  const { hls, loads } = player({}, { starts: true });
  loads(IN_PARTS);
  vi.advanceTimersByTime(10_000);
  loads(IN_PARTS);
  expect(hls.targetLatency).toBe(1.7);
});

test("if parts follow whole segments, the player skips forward", () => {
  const { hls, media, loads } = player();
  hls.latency = 6;
  loads(IN_PARTS);
  expect(media.currentTime, "it has not begun").toBe(0);
  for (const [latency, paused, then] of [
    [6, false, 107],
    [60, false, 100],
    [6, true, 100],
  ] as const) {
    loads(WHOLE);
    Object.assign(hls, { latency, targetLatency: 6 });
    Object.assign(media, { currentTime: 100, paused });
    // During the event, hls.js still has the live edge of the playlist before.
    hls.liveSyncPosition = 102;
    loads(IN_PARTS);
    Object.assign(hls, { latency: latency + 2, liveSyncPosition: 107 });
    loads(IN_PARTS);
    expect(media.currentTime, `${latency} s behind live`).toBe(then);
  }
});

test.each([
  [6.7, 107],
  [60, 100],
])(
  "if parts come before the first frame, a player %f s behind live goes to %i",
  (latency, then) => {
    const { hls, media, loads } = player({}, { starts: true });
    loads(WHOLE);
    media.readyState = 1;
    loads(IN_PARTS);
    media.currentTime = 100;
    loads(IN_PARTS);
    [hls.latency, media.readyState] = [latency, 4];
    loads(IN_PARTS);
    expect(media.currentTime).toBe(then);
  },
);

test("without parts, a player stays as far behind live as the stream states", () => {
  for (const [own, expected] of [
    [{}, 6],
    [{ liveSyncDuration: 9 }, 9],
    // hls.js multiplies the count itself.
    [{ liveSyncDurationCount: 2 }, undefined],
  ] as const) {
    const { hls, loads } = player(own);
    loads(IN_PARTS);
    loads({ ...WHOLE, holdBack: 6 });
    expect(hls.targetLatency).toBe(expected);
  }
});

test("a player of parts skips what it has missed because data were missing", () => {
  const outage = (own: object, before: (one: ReturnType<typeof player>) => void, inTree = true) => {
    const one = player(own);
    const { hls, media, tree, loads } = one;
    tree.delivers = inTree;
    loads(IN_PARTS);
    Object.assign(media, { currentTime: 90 });
    Object.assign(hls, { latency: 1.7, targetLatency: 1.7 });
    loads(IN_PARTS);
    before(one);
    Object.assign(hls, { latency: 10, targetLatency: 2.7 });
    loads(IN_PARTS);
    return media.currentTime;
  };
  const nothing = () => undefined;
  expect(outage({}, nothing)).toBe(107);
  expect(
    outage({}, ({ hls }) => (hls.targetLatency = 1.7)),
    "any distance",
  ).toBe(107);
  expect(outage({ liveMaxLatencyDuration: 20 }, nothing), "the page's maximum").toBe(90);
  expect(outage({}, nothing, false), "hls.js alone stays behind").toBe(90);
  const stalled = outage({}, ({ media }) => (media.readyState = 2));
  expect(stalled, "there are still no data").toBe(90);
  const gone = outage({}, ({ hls, media }) => {
    hls.levels = [{ details: { fragmentStart: 95 } }];
    media.readyState = 2;
  });
  expect(gone, "its position is no longer listed").toBe(107);
  const paused = outage({}, ({ media }) => media.dispatchEvent(new Event("pause")));
  expect(paused, "its viewer has paused").toBe(90);
  const back = outage({}, ({ media }) => {
    media.currentTime = 80;
    media.dispatchEvent(new Event("seeking"));
  });
  expect(back, "its viewer has gone back").toBe(80);
  const early = outage({}, ({ media, loads }) => {
    media.currentTime = 80;
    loads(IN_PARTS);
    media.dispatchEvent(new Event("seeking"));
    media.seeking = true;
    loads(IN_PARTS);
    media.seeking = false;
  });
  expect(early, "playlists came before hls.js knew the new distance").toBe(80);
  const nudged = outage({}, ({ media }) => {
    media.currentTime += 0.1;
    media.dispatchEvent(new Event("seeking"));
  });
  expect(nudged, "hls.js has skipped a gap").toBe(107);
});

test("a player that is a little late plays faster, and one that went back does not", () => {
  const { hls, media, loads } = player();
  expect(loads(WHOLE)).toBe(1.1);
  media.playbackRate = 1.05;
  hls.latency = 6.05;
  expect(loads(WHOLE)).toBe(1);
  expect(media.playbackRate).toBe(1);
  hls.latency = 60;
  expect(loads(WHOLE)).toBe(1);
  Object.assign(hls, { latency: 3, targetLatency: 1.7 });
  expect(loads(IN_PARTS)).toBe(1.5);
});

test("a speed that the viewer has chosen is kept", () => {
  const { hls, media, loads, choose } = player();
  loads(WHOLE);
  choose(0.5);
  expect([loads(WHOLE), media.playbackRate]).toEqual([1, 0.5]);
  choose(1);
  expect(loads(WHOLE)).toBe(1.1);
  Object.assign(hls, { latency: 1.7, targetLatency: 1.7 });
  loads(IN_PARTS);
  choose(1.25);
  expect([loads(IN_PARTS), media.playbackRate]).toEqual([1, 1.25]);
  expect(player({ maxLiveSyncPlaybackRate: 1.2 }).loads(WHOLE)).toBe(1.2);
});

test("a player of MediaMTX starts after its gaps, and then leaves time for a parent", () => {
  const { hls, loads } = player({}, { starts: true });
  const details = {
    ...IN_PARTS,
    partHoldBack: 0.5,
    edge: 14,
    fragments: [{ gap: true }, { start: 12 }],
  };
  loads(details);
  expect(hls.targetLatency).toBeCloseTo(1.8);
  vi.advanceTimersByTime(10_000);
  loads(details);
  expect(hls.targetLatency).toBe(1.7);
});

test("hls.js forgets older parts while the newest segment, such as an ad, has none", () => {
  const { loads, tree } = player();
  tree.delivers = true;
  const playlists = [8, 9].map((endSN) => ({ ...IN_PARTS, endSN }));
  playlists.forEach(loads);
  expect(playlists.map(({ partList }) => partList)).toEqual([IN_PARTS.partList, null]);
});
