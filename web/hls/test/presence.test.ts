/** Tests when a player needs the tree, depending on its events. */
import { beforeEach, expect, test, vi } from "vitest";

vi.stubGlobal("self", globalThis);
const { WatchedPlayer } = await import("../src/watched_player.js");
const { default: Hls } = await import("hls.js");
const { MANIFEST_LOADING, FRAG_BUFFERED, MEDIA_ATTACHED, MEDIA_DETACHING, DESTROYING, ERROR } =
  Hls.Events;

const OURS = "https://cdn.example/live.m3u8";

/** The part of hls.js that emits events. */
class Player {
  static readonly Events = Hls.Events;
  levels = [{ details: { endSN: 7, targetduration: 2, edge: 60 } }];
  loadingEnabled = true;
  bufferingEnabled = true;
  config = { autoStartLoad: true };
  interstitialsManager: { playingAsset: object | null } | null = null;
  private readonly listeners = new Map<string, ((event: string, data: any) => void)[]>();
  on(event: string, listener: (event: string, data: any) => void) {
    this.listeners.set(event, [...(this.listeners.get(event) ?? []), listener]);
  }
  emit(event: string, data: any = {}) {
    for (const listener of this.listeners.get(event) ?? []) listener(event, data);
  }
  /** Reports that a segment is in the buffer. The newest one has number 7. */
  buffers(sn: number | "initSegment" = 7, type = "main") {
    this.emit(FRAG_BUFFERED, { frag: { type, sn, level: 0 } });
  }
}

let player: Player;
let media: EventTarget & { paused: boolean; autoplay: boolean; readyState: number };
let presence: InstanceType<typeof WatchedPlayer>;
/** Why the player did not need the tree, each time that this changed. */
let log: (string | undefined)[];
let children: number;

const plays = () => {
  media.paused = false;
  media.dispatchEvent(new Event("play"));
};

beforeEach(() => {
  vi.useFakeTimers();
  player = new Player();
  media = Object.assign(new EventTarget(), { paused: true, autoplay: false, readyState: 4 });
  log = [];
  children = 0;
  presence = new WatchedPlayer(
    player as any,
    () => children > 0,
    () => log.push(presence.absence),
  );
  player.emit(MANIFEST_LOADING, { url: `${OURS}?token=1` });
  player.emit(MEDIA_ATTACHED, { media });
});

/** Plays until the player needs the tree. */
function joins() {
  plays();
  player.buffers();
  expect(log.splice(0)).toEqual([undefined]);
}

test.each([
  ["has begun to play and loads quickly", 12, 100, [undefined]],
  ["has only its first segment", 10, 100, []],
  ["needs most of its connection", 12, 1_000, []],
])("a player that %s joins before it has the newest segment, or not", (_, start, ms, expected) => {
  Object.assign(player, { media: { currentTime: 10, buffered: { length: 1 } } });
  plays();
  const stats = { loading: { start: 0, end: ms } };
  player.emit(Hls.Events.FRAG_LOADED, { frag: { start, duration: 2, stats }, part: null });
  expect(log).toEqual(expected);
});

test("a viewer who never presses play does not join", () => {
  player.buffers();
  vi.advanceTimersByTime(300_000);
  expect(log).toEqual([]);
  plays();
  expect(log).toEqual([undefined]);
});

test("a viewer joins once the newest segment is buffered, or after some seconds", () => {
  plays();
  player.buffers("initSegment");
  player.buffers(6);
  player.buffers(7, "audio");
  vi.advanceTimersByTime(3_000);
  expect(log).toEqual([]);
  vi.advanceTimersByTime(3_000);
  player.buffers();
  player.buffers(8);
  expect(log).toEqual([undefined]);
});

test("far behind live, a viewer joins with its first segment", () => {
  plays();
  player.emit(FRAG_BUFFERED, { frag: { type: "main", sn: 0, level: 0, start: 0 } });
  expect(log).toEqual([undefined]);
});

test("a viewer whose CDN fails joins if the page plays by itself, until the page gives up", () => {
  Object.assign(player, { levels: [], loadingEnabled: false });
  Object.assign(media, { autoplay: true, readyState: 0 });
  vi.advanceTimersByTime(6_000);
  expect(log.splice(0)).toEqual([undefined]);
  player.emit(ERROR, { fatal: true });
  vi.advanceTimersByTime(61_000);
  expect(log).toEqual(["hls.js has stopped loading"]);
});

test("a player that waits for a click with `autoStartLoad: false` does not join before it", () => {
  player.loadingEnabled = false;
  Object.assign(media, { autoplay: true, readyState: 0 });
  vi.advanceTimersByTime(60_000);
  expect(log).toEqual([]);
  player.loadingEnabled = true;
  vi.advanceTimersByTime(6_000);
  expect(log).toEqual([undefined]);
});

test("a viewer leaves after a pause of three segments and 4 s, and returns when it plays", () => {
  joins();
  media.paused = true;
  vi.advanceTimersByTime(9_000);
  plays();
  vi.advanceTimersByTime(120_000);
  expect(log).toEqual([]);
  media.paused = true;
  vi.advanceTimersByTime(11_000);
  expect(log).toEqual(["playback is paused"]);
  plays();
  expect(log.at(-1)).toBeUndefined();
  expect(presence.isOurs).toBe(true);
});

test("a paused viewer stays while it serves others", () => {
  joins();
  children = 2;
  media.paused = true;
  vi.advanceTimersByTime(300_000);
  expect(log).toEqual([]);
  children = 0;
  vi.advanceTimersByTime(1_000);
  expect(log).toEqual(["playback is paused"]);
});

test("a paused viewer stays while its player fills the buffer", () => {
  joins();
  media.paused = true;
  for (let number = 8; number < 50; number++) {
    vi.advanceTimersByTime(2_000);
    player.buffers(number);
  }
  expect(log).toEqual([]);
  vi.advanceTimersByTime(11_000);
  expect(log).toEqual(["playback is paused"]);
});

test("a viewer leaves while its player shows another stream", () => {
  joins();
  player.emit(MANIFEST_LOADING, { url: `${OURS}?token=2` });
  expect(log).toEqual([]);
  player.emit(MANIFEST_LOADING, { url: "https://cdn.example/other.m3u8" });
  player.buffers();
  expect(log.splice(0)).toEqual(["hls.js has loaded another stream"]);
  expect(presence.isOurs).toBe(false);
  player.emit(MANIFEST_LOADING, { url: OURS });
  player.buffers();
  expect(log).toEqual([undefined]);
});

test("a player without a media element leaves, also if it serves others", () => {
  joins();
  children = 2;
  // hls.js does this to recover from errors.
  player.emit(MEDIA_DETACHING);
  player.emit(MEDIA_ATTACHED, { media });
  vi.advanceTimersByTime(10_000);
  expect(log).toEqual([]);
  for (const transferMedia of [{}, undefined]) {
    player.interstitialsManager = { playingAsset: transferMedia ? null : {} };
    player.emit(MEDIA_DETACHING, { transferMedia });
    vi.advanceTimersByTime(30_000);
    expect(log, "an advertisement plays on the element").toEqual([]);
    player.emit(MEDIA_ATTACHED, { media });
  }
  player.interstitialsManager = null;
  player.emit(MEDIA_DETACHING);
  vi.advanceTimersByTime(4_000);
  expect(log).toEqual(["hls.js has no media element"]);
});

test("a destroyed player leaves, and leaves no timer behind", () => {
  joins();
  player.emit(DESTROYING);
  plays();
  expect(log).toEqual(["hls.js was destroyed"]);
  expect(vi.getTimerCount()).toBe(0);
});
