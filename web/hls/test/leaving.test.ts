/**
 * Plays a live stream in parts with the real loaders and hls.js's own parser, while the viewer
 * leaves the tree and returns, or the packager is restarted.
 */
import { PARTS_INDEX, type Descriptor } from "@espalier/client";
import type { LevelDetails } from "hls.js";
import { beforeEach, expect, test, vi } from "vitest";
import { Library, type Store } from "../src/library.js";
import { Matcher } from "../src/matcher.js";
import { OwnPlaylists } from "../src/own_playlists.js";
import { Rate } from "@espalier/client/internal";
import { Recognition } from "../src/recognition.js";

vi.stubGlobal("self", globalThis);
const { loaders } = await import("../src/loaders.js");
const { numbersByKind } = await import("../src/numbers.js");
const { M3U8Parser } = await import("hls.js");

const LIST = "https://cdn.example/live/index.m3u8";
const PARTS = 4;
const WINDOW = 6;
/** How much later than the CDN the tree has a part, in ms: every other one is late. */
const LATER_MS = [50, 300] as const;

/** A run of the packager. It counts from 0. */
interface Run {
  readonly epoch: number;
  /** What the names of its segments begin with. */
  readonly name: string;
  readonly began: number;
  /** When the tree learns of it. */
  readonly noticed: number;
  /** How many parts it has written in all, once it has ended. */
  ended?: number;
}

/** The length of a part in ms. */
let partMs: number;
let runs: Run[];
let isInTree: boolean;
/** How many parts the tree has, if it delivers no more. */
let stopped: number | undefined;
/** How many parts the outdated answers of the CDN's cache have, the next one first. */
let outdated: number[];
let tree: any;

/** The newest run, and the newest one of which the tree knows. */
const newest = () => runs.at(-1)!;
const noticed = () => runs.findLast((run) => run.noticed <= performance.now())!;
/** Returns how many parts a run has written. */
const written = ({ ended, began }: Run = newest()) =>
  ended ?? Math.floor((performance.now() - began) / partMs);
/** Returns how many parts of a run the tree has. */
function arrived(run = noticed()): number {
  if (stopped !== undefined) return stopped;
  const parts = written(run);
  if (run.ended !== undefined) return parts;
  const age = performance.now() - run.began - parts * partMs;
  return age < LATER_MS[parts % 2 === 0 ? 0 : 1] ? parts - 1 : parts;
}
const seconds = (parts: number) => ((parts * partMs) / 1_000).toFixed(3);
const head = () => [
  `#EXT-X-TARGETDURATION:${Math.ceil((PARTS * partMs) / 1_000)}`,
  `#EXT-X-PART-INF:PART-TARGET=${seconds(1)}`,
  `#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=${seconds(3)}`,
];

/** The CDN's playlist with this many parts. */
function listed(parts: number): string {
  const { name } = newest();
  const last = Math.floor(parts / PARTS);
  const first = Math.max(0, last - WINDOW);
  const lines = ["#EXTM3U", ...head(), `#EXT-X-MEDIA-SEQUENCE:${first}`];
  for (let sequence = first; sequence <= last; sequence++) {
    for (let part = 0; part < Math.min(PARTS, parts - sequence * PARTS); part++)
      lines.push(`#EXT-X-PART:DURATION=${seconds(1)},URI="${name}${sequence}.${part}.m4s"`);
    if (sequence < last) lines.push(`#EXTINF:${seconds(PARTS)},`, `${name}${sequence}.m4s`);
  }
  return `${lines.join("\n")}\n`;
}

/**
 * Replaces hls.js's own loader. The CDN answers when it has the requested part, or at once if it
 * will not have it soon.
 */
class Plain {
  static count = 0;
  stats = {
    aborted: false,
    loaded: 0,
    total: 0,
    retry: 0,
    loading: { start: 0, first: 0, end: 0 },
  };
  load({ url }: { url: string }, _: unknown, { onSuccess }: any) {
    Plain.count += 1;
    const [, sequence, part] = /_HLS_msn=(\d+)&_HLS_part=(\d+)/.exec(url) ?? [];
    const needed = sequence === undefined ? 0 : Number(sequence) * PARTS + Number(part) + 1;
    const isSoon = needed <= written() + 2 * PARTS;
    const wait = isSoon ? Math.max(0, newest().began + needed * partMs - performance.now()) : 0;
    const old = outdated.shift();
    const answer = () => onSuccess({ url, data: listed(old ?? written()) }, this.stats, {}, null);
    setTimeout(answer, old === undefined ? wait + 20 : 20);
  }
  abort() {}
  destroy() {}
}

function described(run: Run, kind: "part" | "segment", sequence: number, part: number): Descriptor {
  const name = run.name + (kind === "part" ? `${sequence}.${part}` : `${sequence}`);
  const track = tree.library.takesAnyParts ? PARTS_INDEX : 0;
  const inParts = kind === "part" ? `#EXT-X-PART:DURATION=${seconds(1)}` : "";
  return {
    key: { track, epoch: run.epoch, kind, sequence: BigInt(sequence), part },
    lines: [inParts || `#EXTINF:${seconds(PARTS)},`],
    keyLines: [],
    discontinuitySequence: 0n,
    durationMs: kind === "part" ? partMs : PARTS * partMs,
    uri: `https://cdn.example/live/${name}.m4s`,
  } as unknown as Descriptor;
}

/** What the tree knows of the stream: the segments of the CDN's window, in parts or whole. */
function known(): Descriptor[] {
  const all: Descriptor[] = [];
  for (const run of runs.slice(0, runs.indexOf(noticed()) + 1)) {
    const parts = arrived(run);
    const first = Math.max(0, Math.floor(parts / PARTS) - WINDOW);
    for (let index = first * PARTS; index < parts; index++) {
      const [sequence, part] = [Math.floor(index / PARTS), index % PARTS];
      if (tree.library.takesAnyParts) all.push(described(run, "part", sequence, part));
      if (part === PARTS - 1) all.push(described(run, "segment", sequence, 0));
    }
  }
  return all;
}

/** Lets time pass. The tree publishes each new object when it has it. */
function pass(ms: number) {
  for (const end = performance.now() + ms; performance.now() < end;) {
    const before = [noticed().epoch, arrived()];
    vi.advanceTimersByTime(10);
    const { epoch } = noticed();
    if (!isInTree || (epoch === before[0] && arrived() === before[1])) continue;
    if (epoch !== before[0]) tellHeaders();
    const descriptor = known().at(-1)!;
    tree.library.take({ type: "listed", descriptor });
    tree.library.take({ type: "complete", object: descriptor.key });
  }
}

/** Restarts the packager after a pause. Its second segment is already complete. */
function restarts(name: string, late: number) {
  newest().ended = written();
  const now = performance.now();
  const began = now - (2 * PARTS + 1) * partMs;
  runs.push({ epoch: runs.length, name, began, noticed: now + late });
}

function tellHeaders() {
  const more = { type: "track", fromSequence: 0n, lines: head(), windowSegments: WINDOW };
  for (const track of [0, PARTS_INDEX]) {
    const header = { ...more, track, epoch: noticed().epoch };
    tree.library.take({ type: "header", header });
  }
}

function leaves() {
  isInTree = false;
  tree.library.left();
}

function returns() {
  isInTree = true;
  for (const descriptor of known()) tree.library.take({ type: "listed", descriptor });
}

/** Requests playlists as hls.js does, and records each with the time that it took. */
class Player {
  readonly level: { details?: LevelDetails } = {};
  readonly lists: { readonly details: LevelDetails; readonly took: number }[] = [];
  private readonly Playlists = (loaders(tree, { loader: Plain as any }) as any).pLoader;
  private last = performance.now();

  ask(query = "") {
    const context = { url: LIST + query, type: "level", level: 0, levelOrTrack: this.level };
    new this.Playlists({}).load(
      context,
      {},
      {
        onSuccess: ({ data }: { data: string }) => {
          this.take(M3U8Parser.parseLevelPlaylist(data, LIST, 0, "main" as any, 0, null));
        },
      },
    );
  }

  private take(details: LevelDetails) {
    const now = performance.now();
    details.reloaded(this.level.details);
    this.lists.push({ details, took: now - this.last });
    [this.last, this.level.details] = [now, details];
    const { lastPartSn, lastPartIndex, endSN, canBlockReload } = details;
    const next = lastPartSn === endSN ? [endSN + 1, 0] : [lastPartSn, lastPartIndex + 1];
    if (canBlockReload && details.advanced) this.ask(`?_HLS_msn=${next[0]}&_HLS_part=${next[1]}`);
    else setTimeout(() => this.ask(), details.targetduration * (details.updated ? 1_000 : 500));
  }
}

/** Begins a stream that has run for a while, and a player in the tree. */
function begins(length: number, takesAnyParts = true): Player {
  partMs = length;
  stopped = undefined;
  outdated = [];
  runs = [{ epoch: 0, name: "", began: performance.now() - 100 * partMs, noticed: 0 }];
  const library = new Library(
    () =>
      ({
        descriptors: (track: number) =>
          isInTree && track === (takesAnyParts ? PARTS_INDEX : 0) ? known() : [],
        wantTracks: () => undefined,
      }) as unknown as Store,
  );
  library.takesAnyParts = takesAnyParts;
  const matcher = new Matcher();
  const playlists = new OwnPlaylists(library, matcher, () => Promise.reject(new Error("none")));
  const recognition = new Recognition(library, playlists, matcher, () => undefined);
  const isThere = () => isInTree;
  const resolve = (uri: string) => uri;
  const more = { rate: new Rate(), numbers: numbersByKind(), isMember: true };
  tree = { library, playlists, recognition, ...more, isThere, resolve };
  const track = {
    index: 0,
    name: "v0",
    kind: "variant",
    uri: LIST,
    playsWith: [],
    bandwidthBps: 1,
  };
  library.take({
    type: "header",
    header: { type: "master", playlist: "", tracks: [track] } as any,
  });
  tellHeaders();
  returns();
  const player = new Player();
  player.ask();
  return player;
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  Plain.count = 0;
});

test.each([330, 500, 1_000, 2_000])(
  "parts of %i ms that are a little late need no playlist from the CDN",
  (length) => {
    const player = begins(length);
    pass(length * 12);
    Plain.count = 0;
    const before = player.lists.length;
    pass(length * 12);
    expect(player.lists.length - before).toBe(12);
    expect(Plain.count).toBe(0);
  },
);

test.each([200, 330, 500, 1_000, 2_000])(
  "if the tree stops, parts of %i ms come from the CDN before the buffer is empty",
  (length) => {
    const player = begins(length);
    pass(length * 12);
    stopped = arrived();
    const before = player.lists.length;
    pass(length * 12);
    const late = player.lists.slice(before).map(({ took }) => took);
    expect(late.length).toBeGreaterThan(4);
    // The player is three parts behind live.
    expect(Math.max(...late)).toBeLessThan(3 * length);
  },
);

test("a viewer that leaves the tree at any moment and returns gets each new part in time", () => {
  const segment = PARTS * 500;
  for (let moment = 0; moment < segment; moment += 130) {
    const player = begins(500);
    pass(2 * segment + moment);
    leaves();
    pass(2 * segment + 130);
    returns();
    pass(4 * segment);
    Plain.count = 0;
    pass(segment);
    expect(Plain.count, "it is in the tree again").toBe(0);
    for (const [index, { details, took }] of player.lists.entries()) {
      const at = `list ${index}, left at ${moment} ms`;
      expect(details.playlistParsingError, at).toBeNull();
      if (index > 0) expect(took, at).toBeLessThanOrEqual(500 + LATER_MS[1] + 30);
      const before = player.lists[index - 1]?.details;
      if (!before) continue;
      const last = ({ lastPartSn, lastPartIndex }: LevelDetails) =>
        lastPartSn * PARTS + lastPartIndex;
      expect(last(details), at).toBeGreaterThan(last(before));
      expect(details.startSN, at).toBeGreaterThanOrEqual(before.startSN);
      // hls.js compares the URLs of segments with the same number.
      const addresses = new Map(before.fragments.map(({ sn, relurl }) => [sn, relurl]));
      for (const { sn, relurl } of details.fragments)
        expect(relurl, at).toBe(addresses.get(sn) ?? relurl);
    }
  }
});

test.each([
  ["old", 100],
  ["new", 100],
  ["old", 4_000],
  ["new", 4_000],
])(
  "after a restart with %s names, which the tree notices after %i ms, a player continues in the tree",
  (names, late) => {
    const player = begins(500);
    pass(6_000);
    const before = player.lists.length - 1;
    restarts(names === "new" ? "again-" : "", late);
    pass(late + 6_000);
    Plain.count = 0;
    pass(6_000);
    expect(Plain.count).toBe(0);
    const lists = player.lists.slice(before).map(({ details }) => details);
    for (const { fragments, partList } of lists)
      expect(Math.min(fragments.length, partList?.length ?? 0)).toBeGreaterThan(0);
    // hls.js would stop if the numbers began again.
    for (const [index, details] of lists.slice(1).entries())
      expect(details.lastPartSn).toBeGreaterThanOrEqual(lists[index]!.lastPartSn);
    expect(new Set(lists.map(({ endCC }) => endCC)).size, "there is one discontinuity").toBe(2);
    const sequence = Math.floor(arrived() / PARTS) - 1;
    expect(lists.at(-1)!.fragments.at(-1)!.relurl).toBe(
      `https://cdn.example/live/${newest().name}${sequence}.m4s`,
    );
  },
);

test.each([1, 3])(
  "after %i answers of an outdated cache, a player continues in the tree",
  (count) => {
    const player = begins(500);
    pass(6_000);
    leaves();
    outdated = Array<number>(count).fill(40);
    pass(8_000);
    expect(outdated).toEqual([]);
    returns();
    pass(8_000);
    Plain.count = 0;
    pass(6_000);
    expect(Plain.count).toBe(0);
    const lists = player.lists.map(({ details }) => details);
    for (const [index, details] of lists.slice(1).entries())
      expect(details.lastPartSn).toBeGreaterThanOrEqual(lists[index]!.lastPartSn);
    expect(new Set(lists.map(({ endCC }) => endCC)).size, "there is no discontinuity").toBe(1);
    expect(lists.at(-1)!.lastPartSn).toBe(Math.floor((arrived() - 1) / PARTS));
  },
);

test("without low latency, a stream in parts is like any other", () => {
  const player = begins(500, false);
  pass(10_000);
  leaves();
  pass(10_000);
  returns();
  pass(20_000);
  expect(player.lists.length).toBeGreaterThan(15);
  for (const { details } of player.lists) {
    expect(details).toMatchObject({ partList: null, canBlockReload: false, partTarget: 0 });
    expect(details.fragments.at(-1)?.relurl).toMatch(/live\/\d+\.m4s$/);
  }
});
