/** Tests the loaders with a simulated tree and a simulated CDN. */
import type { Descriptor } from "@espalier/client";
import { beforeEach, expect, test, vi } from "vitest";
import { Library, type Store } from "../src/library.js";
import { Matcher } from "../src/matcher.js";
import { OwnPlaylists } from "../src/own_playlists.js";
import { Recognition } from "../src/recognition.js";
import { Rate } from "@espalier/client/internal";

vi.stubGlobal("self", globalThis);
const { loaders } = await import("../src/loaders.js");
const { numbersByKind } = await import("../src/numbers.js");

const SEGMENT = "https://cdn.example/v1/5.ts";
const key = { track: 1, epoch: 0, kind: "segment", sequence: 5n, part: 0 } as const;
const descriptor = { key, length: 8, durationMs: 2_000, uri: SEGMENT } as unknown as Descriptor;

const read: string[] = [];
const parts: boolean[] = [];
/** Stands for hls.js's own loader, and answers at once. */
class Plain {
  stats = {
    aborted: false,
    loaded: 0,
    total: 0,
    retry: 0,
    loading: { start: 0, first: 0, end: 0 },
  };
  load(context: any, _: unknown, callbacks: any) {
    if (this.stats.loading.start) throw new Error("Loader can only be used once.");
    read.push(context.url);
    this.stats.loaded = 8;
    callbacks.onSuccess({ url: context.url, data: new ArrayBuffer(8) }, this.stats, context, null);
  }
  abort() {}
  destroy() {}
}

let held: { loaded: number; body: ArrayBuffer | undefined; known: boolean; unreadable?: boolean };
let tree: any;

beforeEach(() => {
  vi.useFakeTimers({
    toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance"],
  });
  vi.advanceTimersByTime(1_000);
  read.length = parts.length = 0;
  held = { loaded: 0, body: undefined, known: true };
  const store = {
    descriptors: (track: number) => (track === 1 && held.known ? [descriptor] : []),
    isUnreadable: () => held.unreadable ?? false,
    loaded: () => held.loaded,
    read: () => held.body,
    want: () => held.known,
    wantTracks: () => undefined,
    takeParts: (taken) => parts.push(taken),
  } as Store;
  const library = new Library(() => store);
  const matcher = new Matcher();
  const playlists = new OwnPlaylists(library, matcher, () => Promise.reject(new Error("none")));
  const variant = { kind: "variant", playsWith: [], group: "" };
  const tracks = [0, 1].map((index) => ({ ...variant, index, name: `v${index}`, bandwidthBps: 1 }));
  library.take({ type: "header", header: { type: "master", playlist: "", tracks } as any });
  tree = {
    library,
    playlists,
    recognition: new Recognition(library, playlists, matcher, () => undefined),
    rate: new Rate(),
    numbers: numbersByKind(),
    isMember: true,
    isThere: () => true,
    resolve: (uri: string) => uri,
    ask: () => () => undefined,
    plain: () => undefined,
    hls: undefined,
    plays: () => undefined,
  };
});

function load(url = SEGMENT, part?: object) {
  const { fLoader: Fragments } = loaders(tree, { loader: Plain as any }) as any;
  const loader = new Fragments({});
  const outcome = { end: "" };
  const note = (end: string) => () => (outcome.end = end);
  loader.load(
    { url, responseType: "arraybuffer", frag: { type: "main", level: 0, sn: 5 }, part },
    {},
    {
      onSuccess: note("success"),
      onError: note("error"),
      onTimeout: note("timeout"),
      onAbort: note("abort"),
    },
  );
  return { loader, outcome };
}
const arrives = (loaded: number) => {
  held = { ...held, loaded, body: loaded === 8 ? new ArrayBuffer(8) : undefined };
  tree.library.take({ type: "evicted", object: key });
};

test("a fragment that the tree does not know is read from the CDN", () => {
  expect(load("https://cdn.example/other.ts").outcome.end).toBe("success");
  held.known = false;
  expect(load().outcome.end).toBe("success");
  expect(read).toEqual(["https://cdn.example/other.ts", SEGMENT]);
});

test("a loader waits for the tree's bytes, and reports its progress", () => {
  const { loader, outcome } = load();
  vi.advanceTimersByTime(5_000);
  arrives(4);
  expect(loader.stats).toMatchObject({ loaded: 4, total: 8 });
  vi.advanceTimersByTime(5_000);
  expect(outcome.end).toBe("");
  arrives(8);
  expect(outcome.end).toBe("success");
  expect(read).toEqual([]);
});

test("a fragment that makes no progress is read from the CDN", () => {
  const { outcome } = load();
  vi.advanceTimersByTime(5_900);
  expect(read).toEqual([]);
  vi.advanceTimersByTime(400);
  expect(read).toEqual([SEGMENT]);
  expect(outcome.end).toBe("success");
});

test("the engine learns a part's deadline, and only a watchdog bypasses it", () => {
  const part = { ...descriptor, key: { ...key, kind: "part" }, durationMs: 500 } as Descriptor;
  tree.recognition.object = () => part;
  tree.library.mayCome = () => true;
  tree.hls = { media: { playbackRate: 1, currentTime: 10, buffered: { length: 1 } } };
  const want = vi.spyOn(tree.library, "want");
  load(SEGMENT, { start: 10.5 });
  expect(want).toHaveBeenCalledExactlyOnceWith(part.key, 500);
  vi.advanceTimersByTime(1_400);
  expect(read).toEqual([]);
  vi.advanceTimersByTime(200);
  expect(read).toEqual([SEGMENT]);
});

test("a viewer that has to leave the tree reads from the CDN at once", () => {
  const { outcome } = load();
  vi.advanceTimersByTime(1_000);
  held.known = false;
  vi.advanceTimersByTime(300);
  expect(read).toEqual([SEGMENT]);
  expect(outcome.end).toBe("success");
});

test("if the relay engine cannot read an object, hls.js reads it at once", () => {
  const { outcome } = load();
  vi.advanceTimersByTime(1_000);
  held.unreadable = true;
  vi.advanceTimersByTime(300);
  expect(read).toEqual([SEGMENT]);
  expect(outcome.end).toBe("success");
});

test("an aborted request reports this, and nothing afterwards", () => {
  const { loader, outcome } = load();
  loader.abort();
  expect(outcome.end).toBe("abort");
  expect(loader.stats.aborted).toBe(true);
  arrives(8);
  vi.advanceTimersByTime(10_000);
  expect(outcome.end).toBe("abort");
  expect(read).toEqual([]);
});

test("a fragment that would be late is abandoned for a lower rendition, if there is one", () => {
  const levels = [{ maxBitrate: 400_000 }, { maxBitrate: 1_600_000 }];
  tree.hls = { autoLevelEnabled: true, loadLevel: 1, minAutoLevel: 0, levels };
  tree.hls.mainForwardBufferInfo = { len: 3.5 };
  const { outcome } = load();
  vi.advanceTimersByTime(1_900);
  expect(outcome.end, "not before it should have been here").toBe("");
  vi.advanceTimersByTime(400);
  expect(outcome.end, "not before the CDN has been too slow as well").toBe("");
  vi.advanceTimersByTime(700);
  expect(outcome.end).toBe("abort");
  expect(tree.hls.bandwidthEstimate).toBe(400_000);
  tree.hls.loadLevel = 0;
  const least = load();
  vi.advanceTimersByTime(5_000);
  expect(least.outcome.end, "there is nothing less").toBe("");
});

test("a fragment that peers send too slowly comes from the CDN, in the same rendition", () => {
  const levels = [{ maxBitrate: 400_000 }, { maxBitrate: 1_600_000 }];
  tree.hls = { autoLevelEnabled: true, loadLevel: 1, minAutoLevel: 0, levels };
  tree.hls.mainForwardBufferInfo = { len: 3.5 };
  const want = vi.spyOn(tree.library, "want");
  const { outcome } = load();
  held.loaded = 1;
  vi.advanceTimersByTime(1_300);
  expect(want).toHaveBeenLastCalledWith(key, 0);
  held = { ...held, loaded: 8, body: new ArrayBuffer(8) };
  vi.advanceTimersByTime(300);
  expect(outcome.end).toBe("success");
  expect(tree.hls.bandwidthEstimate).toBeUndefined();
});

/** Begins a read of 400 kB from the CDN that makes this much progress, and returns its `abort`. */
function readSlowly(progress: { loaded: number; total: number }) {
  const levels = [{ maxBitrate: 400_000 }, { maxBitrate: 1_600_000 }];
  tree.hls = { autoLevelEnabled: true, loadLevel: 1, minAutoLevel: 0, levels };
  tree.hls.mainForwardBufferInfo = { len: 3.5 };
  held.known = false;
  const abort = vi.fn();
  class Slow extends Plain {
    override load() {
      Object.assign(this.stats, progress);
    }
    override abort = abort;
  }
  const { fLoader: Fragments } = loaders(tree, { loader: Slow as any }) as any;
  const frag = { type: "main", level: 1, sn: 5, duration: 2 };
  new Fragments({}).load({ url: SEGMENT, frag }, {}, {});
  return abort;
}

test.each([400_000, 0])("a slow read from the CDN with the length %i is abandoned", (total) => {
  const abort = readSlowly({ loaded: 50_000, total });
  vi.advanceTimersByTime(1_900);
  expect(abort).not.toHaveBeenCalled();
  vi.advanceTimersByTime(5_000);
  expect(abort).toHaveBeenCalledOnce();
  expect(tree.hls.bandwidthEstimate).toBe(400_000);
});

test("a slow read from the CDN that is nearly complete goes on, also without a length", () => {
  const abort = readSlowly({ loaded: 390_000, total: 0 });
  vi.advanceTimersByTime(3_000);
  expect(abort).not.toHaveBeenCalled();
});

test("a viewer plays whole segments while it has URLs of its own", () => {
  const { pLoader: Playlists } = loaders(tree, { loader: Plain as any }) as any;
  const load = () => {
    const context = { url: "https://cdn.example/v1.m3u8", type: "level", level: 0 };
    new Playlists({}).load(context, {}, { onSuccess: () => undefined });
  };
  tree.library.takesAnyParts = true;
  load();
  expect(parts).toEqual([]);
  tree.playlists.isApart = () => true;
  load();
  load();
  expect(parts).toEqual([false]);
  const takesParts = () => tree.library.takesParts({ kind: "variant", uri: "", attributes: {} });
  expect(takesParts()).toBe(false);
  tree.playlists.isApart = () => false;
  load();
  expect(parts, "nothing was compared yet").toEqual([false]);
  Object.defineProperty(tree.playlists, "areShared", { value: true });
  load();
  expect(parts).toEqual([false, true]);
  expect(takesParts()).toBe(true);
});

test("a page's own loaders are used as well", () => {
  const used: string[] = [];
  const own = (name: string) =>
    class extends Plain {
      override load(...all: [any, unknown, any]) {
        used.push(name);
        super.load(...all);
      }
    };
  const config = { pLoader: own("playlist"), fLoader: own("fragment") };
  const made = loaders(tree, { loader: Plain, ...config } as any) as any;
  const callbacks = { onSuccess: () => undefined };
  new made.pLoader({}).load({ url: "https://cdn.example/v.m3u8", type: "level" }, {}, callbacks);
  vi.advanceTimersByTime(1_000);
  const frag = { type: "main", level: 0, sn: 5 };
  new made.fLoader({}).load({ url: "https://cdn.example/other.ts", frag }, {}, callbacks);
  expect(used).toEqual(["playlist", "fragment"]);
});

test("after segments without parts, the CDN is asked for the next part", () => {
  const { pLoader: Playlists } = loaders(tree, { loader: Plain as any }) as any;
  for (const partTarget of [0, 0.5]) {
    const url = "https://cdn.example/v1.m3u8?_HLS_msn=5&x=1";
    const levelOrTrack = { details: { partTarget, fragments: [], lastPartSn: 4 } };
    const context = { url, type: "level", level: 0, levelOrTrack };
    new Playlists({}).load(context, {}, { onSuccess: () => undefined });
    vi.advanceTimersByTime(3_000);
  }
  const [before, after] = ["https://cdn.example/v1.m3u8?_HLS_msn=5", "&x=1"];
  expect(read).toEqual([before + after, `${before}&_HLS_part=0${after}`]);
});

test("if a restarted packager refuses a request that the tree has delayed, hls.js asks again", () => {
  class Refuses extends Plain {
    override load(context: any, _: unknown, { onError }: any) {
      onError({ code: 400, text: "" }, context, null, this.stats);
    }
  }
  const { pLoader: Playlists } = loaders(tree, { loader: Refuses as any }) as any;
  const head = "#EXTM3U\n#EXT-X-PART-INF:PART-TARGET=0.5\n#EXT-X-MEDIA-SEQUENCE:4\n";
  const text = `${head}#EXTINF:2,\n4.ts\n`;
  const listing = { text, track: 0, epoch: 0, isWhole: true, isAnew: false };
  const ends = [undefined, listing].map((listed) => {
    tree.library.listing = () => listed;
    let end = "";
    const note = (name: string) => () => (end = name);
    const url = "https://cdn.example/v1.m3u8?_HLS_msn=5&_HLS_part=0";
    const callbacks = { onError: note("error"), onTimeout: note("timeout") };
    new Playlists({}).load({ url, type: "level", level: 0 }, {}, callbacks);
    vi.advanceTimersByTime(3_000);
    return end;
  });
  expect(ends).toEqual(["error", "timeout"]);
});

test("a URL that a hook returns is used, also as a promise", async () => {
  tree.resolve = async (uri: string) => `${uri}?signed`;
  held.known = false;
  const { outcome } = load();
  await vi.waitFor(() => expect(outcome.end).toBe("success"));
  expect(read).toEqual([`${SEGMENT}?signed`]);
});

test.each(["abort", "destroy"])("%s ends a request whose URL is still awaited", async (end) => {
  let answer: (uri: string) => void = () => undefined;
  tree.resolve = () => new Promise<string>((resolve) => (answer = resolve));
  held.known = false;
  const { loader, outcome } = load();
  loader[end]();
  answer(SEGMENT);
  await Promise.resolve();
  await Promise.resolve();
  expect(read).toEqual([]);
  expect(outcome.end).toBe(end === "abort" ? "abort" : "");
});

test("if there is no URL for a fragment, hls.js learns it, and others may read", async () => {
  const asked = vi.fn();
  tree.ask = () => asked;
  tree.resolve = () => Promise.reject(new Error("not signed in"));
  held.known = false;
  const { outcome } = load();
  await vi.waitFor(() => expect(outcome.end).toBe("error"));
  expect(asked).toHaveBeenCalledExactlyOnceWith(undefined, null);
});

test.each([
  { newest: 4, buffer: 5, signedAfter: 700, cdnAfter: undefined },
  { newest: 4, buffer: 5, signedAfter: Infinity, cdnAfter: 4_000 },
  { newest: 4, buffer: 0.5, signedAfter: 700, cdnAfter: 0 },
  { newest: 3, buffer: 5, signedAfter: 700, cdnAfter: 0 },
])("only the next segment waits for the signer, if the buffer allows it: %o", (row) => {
  const before = { ...descriptor, key: { ...key, sequence: BigInt(row.newest) }, uri: "before" };
  const known = [before];
  vi.spyOn(tree.library, "descriptors").mockReturnValue(known);
  vi.spyOn(tree.playlists, "trackOf").mockReturnValue({ index: 1 });
  const text = "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:5\n#EXTINF:2,\n5.ts\n";
  tree.playlists.take(
    "main/0",
    { kind: "variant", uri: SEGMENT, attributes: {} },
    { text, url: SEGMENT },
  );
  tree.recognition.object("before", 0, undefined, { sn: row.newest, programDateTime: null });
  vi.spyOn(tree.recognition, "came").mockReturnValue(undefined);
  tree.hls = { mainForwardBufferInfo: { len: row.buffer } };
  const { outcome } = load();
  let ms = 0;
  for (; !outcome.end && ms < 10_000; ms += 100) {
    if (ms === row.signedAfter) {
      known.push({ ...descriptor, key });
      arrives(8);
    }
    vi.advanceTimersByTime(100);
  }
  expect([outcome.end, read.length > 0 ? ms : undefined]).toEqual(["success", row.cdnAfter]);
});
