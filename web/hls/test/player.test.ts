/** Tests which players of hls.js are in the tree, with real ones of several builds. */
import type { HlsConfig } from "hls.js";
import { beforeEach, expect, test, vi } from "vitest";

/** What the client uses of WebRTC before there are links. */
class Connection {
  createDataChannel() {}
  close() {}
}

vi.stubGlobal("self", globalThis);
vi.stubGlobal("location", { href: "https://www.example/" });
const { EspalierPlayer } = await import("../src/index.js");
const { Viewer } = await import("@espalier/client/internal");
const { default: Hls } = await import("hls.js");
const { default: Light } = await import("hls.js/light" as "hls.js");
const { default: Older } = await import("hls.js-1.6" as "hls.js");

const OPTIONS = { endpoints: [], channel: "news", token: "", consent: "share" } as const;
const SOURCE = "https://cdn.example/live.m3u8";

/** What the CDN was asked for. */
let read: string[];
/** What the viewer was told, in order. */
let told: string[];

/** Replaces the loader of hls.js. It never answers. */
class Cdn {
  stats = { loading: {} };
  load({ url }: { url: string }) {
    read.push(url);
  }
  abort() {}
  destroy() {}
}

beforeEach(() => {
  vi.useFakeTimers();
  vi.restoreAllMocks();
  [read, told] = [[], []];
  vi.spyOn(Viewer.prototype, "setConsent").mockImplementation((consent, reason) => {
    told.push(consent === "off" ? `off: ${reason}` : consent);
  });
});

/** Creates a player as a page would. Somebody watches, unless the page never `plays`. */
function watch(config: Partial<HlsConfig>, { Class = Hls, plays = true } = {}) {
  const hls = new Class({ loader: Cdn as any, ...config });
  const media = Object.assign(new EventTarget(), { paused: !plays, textTracks: [] });
  hls.trigger(Hls.Events.MEDIA_ATTACHED, { media: media as any });
  hls.loadSource(SOURCE);
  vi.advanceTimersByTime(6_000);
  return hls;
}

test.each([
  ["this", Hls],
  ["the light", Light],
  ["the oldest", Older],
])("a viewer joins with %s hls.js of the page, and leaves when it is destroyed", (_, Class) => {
  const player = new EspalierPlayer(OPTIONS);
  const config = player.config();
  vi.advanceTimersByTime(60_000);
  expect(told, "there is no player yet").toEqual([]);
  const hls = watch(config, { Class });
  expect(told.splice(0)).toEqual(["share"]);
  expect(read[0]).toBe(SOURCE);
  // A component may do this each time that it is rendered.
  player.config();
  hls.destroy();
  expect(told).toEqual(["off: hls.js was destroyed"]);
  player.destroy();
});

test("a viewer stays while any player needs the tree, whatever the order", () => {
  const player = new EspalierPlayer(OPTIONS);
  const config = player.config();
  const [first, second] = [watch(config), watch(config)];
  first.destroy();
  expect(told).toEqual(["share"]);
  second.destroy();
  expect(told).toEqual(["share", "off: hls.js was destroyed"]);
  watch(config).destroy();
  expect(told).toHaveLength(4);
});

test("the player of an advertisement or a preview reads plainly, and changes nothing", () => {
  const player = new EspalierPlayer(OPTIONS);
  const main = watch(player.config());
  const other = watch({ ...main.userConfig, primarySessionId: main.sessionId });
  expect([other.config.pLoader, other.config.fLoader]).toEqual([undefined, undefined]);
  other.destroy();
  expect(told).toEqual(["share"]);
  main.destroy();
});

test("with CMCD, our loaders see the URLs without it, and the CDN gets them with it", () => {
  const resolve = vi.fn((uri: string) => uri);
  const player = new EspalierPlayer({ ...OPTIONS, resolve });
  const hls = watch(player.config({ cmcd: { sessionId: "s", contentId: "c" } }));
  expect(resolve).toHaveBeenLastCalledWith(SOURCE);
  expect(read.at(-1)).toMatch(/live\.m3u8\?CMCD=/);
  hls.destroy();
});

test("a page can put the settings into the defaults of its hls.js", () => {
  class Own extends Hls {}
  const player = new EspalierPlayer(OPTIONS);
  Own.DefaultConfig = { ...Hls.DefaultConfig, ...player.config() };
  const hls = watch({}, { Class: Own });
  Own.DefaultConfig = undefined as any;
  expect(told).toEqual(["share"]);
  hls.destroy();
});

test("hls.js before 1.6 plays without the tree, and the console names its version", () => {
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  class Old extends Hls {
    static override get version() {
      return "1.5.20";
    }
  }
  const hls = watch(new EspalierPlayer(OPTIONS).config(), { Class: Old });
  expect([told, read[0]]).toEqual([[], SOURCE]);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("this is 1.5.20"));
  hls.destroy();
});

test("a page that knows only the channel gets a session to learn the URL", () => {
  const player = new EspalierPlayer({ ...OPTIONS, onOrigin: () => undefined });
  vi.advanceTimersByTime(6_000);
  expect(told).toEqual(["share"]);
  player.destroy();
  const knows = new EspalierPlayer({ ...OPTIONS, onOrigin: () => undefined });
  watch(knows.config(), { plays: false });
  expect(told, "it has loaded the stream").toEqual(["share"]);
  knows.destroy();
});

test("if the tree has nothing that hls.js reads, the console names both streams", () => {
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  vi.spyOn(Viewer.prototype, "hasSession", "get").mockReturnValue(true);
  const hls = watch(new EspalierPlayer(OPTIONS).config());
  vi.advanceTimersByTime(30_000);
  const frag = { type: "main", sn: "initSegment", cc: 0, stats: { loading: {} } };
  hls.trigger(Hls.Events.FRAG_LOADED, { frag } as any);
  expect(told).toEqual(["share", "off: the tree has nothing that this player reads"]);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(`plays ${SOURCE}, and`));
  hls.destroy();
});

test("if a stream plays without our settings, the console says so once", async () => {
  // Each page gets one such message.
  vi.resetModules();
  const { EspalierPlayer } = await import("../src/index.js");
  const page = new EventTarget();
  vi.stubGlobal("document", page);
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  const player = new EspalierPlayer(OPTIONS);
  const plays = (currentSrc: string) => {
    const event = new Event("playing");
    Object.defineProperty(event, "target", { value: { currentSrc } });
    page.dispatchEvent(event);
  };
  plays("https://ads.example/film.mp4");
  expect(warn).not.toHaveBeenCalled();
  plays(SOURCE);
  plays(SOURCE);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("does nothing"));
  player.destroy();
  vi.unstubAllGlobals();
  vi.stubGlobal("self", globalThis);
  vi.stubGlobal("location", { href: "https://www.example/" });
});

test("a viewer outside the rollout that does not measure uses `resolve` and nothing else", () => {
  const own = { maxBufferLength: 20 };
  expect(new EspalierPlayer({ ...OPTIONS, rollout: 0, measure: false }).config(own)).toEqual(own);
  const resolve = (uri: string) => `${uri}?signed`;
  const player = new EspalierPlayer({ ...OPTIONS, rollout: 0, resolve });
  const hls = watch(player.config());
  expect(read[0]).toBe(`${SOURCE}?signed`);
  expect([player.viewer, told]).toEqual([undefined, []]);
  hls.destroy();
});

test.each([0, NaN, null, "none"])("a rollout of %s includes nobody", (rollout: any) => {
  expect(new EspalierPlayer({ ...OPTIONS, rollout }).viewer).toBeUndefined();
});

test.each([undefined, true, false])("with lowLatencyMode %s, parts are used or not", (mode) => {
  const takes = vi.spyOn(Viewer.prototype, "takeParts");
  const part = '#EXT-X-PART:DURATION=0.5,URI="5.0.m4s"';
  const control = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.5";
  const data = `#EXTM3U\n${control}\n${part}\n#EXTINF:1,\nhttps://cdn.example/5.m4s\n`;
  class Answers extends Cdn {
    override load({ url }: { url: string }, _?: unknown, callbacks?: any) {
      callbacks.onSuccess({ url, data }, this.stats, {}, null);
    }
  }
  const player = new EspalierPlayer({ ...OPTIONS, consent: "off", resolve: String });
  const own = mode === undefined ? {} : { lowLatencyMode: mode };
  const hls = new Hls(player.config({ loader: Answers as any, ...own }));
  const Playlists = hls.config.pLoader as any;
  const texts: string[] = [];
  const context = { url: SOURCE, type: "level", level: 0 };
  const onSuccess = ({ data }: { data: string }) => texts.push(data);
  new Playlists(hls.config).load(context, {}, { onSuccess });
  vi.advanceTimersByTime(1_000);
  expect(takes).toHaveBeenLastCalledWith(mode ?? true);
  expect(texts, "the playlist is the viewer's own").toEqual([data]);
  hls.destroy();
});

test("the viewer's latency is the one that hls.js measures", () => {
  vi.restoreAllMocks();
  vi.stubGlobal("document", new EventTarget());
  vi.stubGlobal("RTCPeerConnection", Connection);
  vi.stubGlobal("fetch", () => new Promise(() => undefined));
  const player = new EspalierPlayer({ ...OPTIONS, endpoints: ["https://node.example"] });
  vi.spyOn(Hls.prototype, "latency", "get").mockReturnValue(8);
  const hls = watch(player.config());
  expect(player.viewer?.statistics()?.latencyMs).toBe(8_000);
  hls.destroy();
  player.destroy();
});

test("a destroyed player never joins the tree, and says so when it is used again", () => {
  vi.restoreAllMocks();
  const fetched = vi.fn(() => new Promise(() => undefined));
  vi.stubGlobal("fetch", fetched);
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  const player = new EspalierPlayer({ ...OPTIONS, endpoints: ["https://node.example"] });
  const config = player.config();
  player.destroy();
  expect(warn).not.toHaveBeenCalled();
  const hls = watch(config);
  player.setConsent("receive");
  expect(player.viewer?.statistics()).toBeUndefined();
  expect(fetched).not.toHaveBeenCalled();
  player.config();
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("Create a new one"));
  hls.destroy();
});

test("a progressive player still sends its requests through `fetchSetup`", () => {
  const [player, fetchSetup] = [new EspalierPlayer(OPTIONS), vi.fn(() => new Promise(vi.fn()))];
  const hls = new Hls(player.config({ progressive: true, fetchSetup: fetchSetup as any }));
  hls.loadSource(SOURCE);
  expect(fetchSetup).toHaveBeenCalledOnce();
  hls.destroy();
  player.destroy();
});
