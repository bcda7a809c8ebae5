/** Tests when the script joins, and which reason it gives. */
import { expect, test, vi } from "vitest";
import { Downloads } from "../src/any/downloads.js";
import { Admission } from "../src/membership/admission.js";
import { Participation } from "../src/membership/participation.js";
import { ScriptMembership, type Scene } from "../src/membership/script_membership.js";

const PLAYING: Scene = {
  consent: "share",
  mistake: undefined,
  streamSince: 0,
  isNative: false,
  isPaused: false,
  distance: 6_000,
  quietSince: -1_000,
  channelProblem: undefined,
  isInTree: false,
  isWatermarked: false,
  lacksRanges: false,
  hasOwnWorker: false,
  lastUrl: "https://cdn.example/other/7.ts?token=secret",
  channel: "news",
  origin: "https://cdn.example/news.m3u8",
};

function script(verdict: object = { needed: true }) {
  const participation = new Participation();
  const admission = new Admission();
  participation.segmentMs = 2_000;
  admission.checkIn({ consent: "share" } as any);
  admission.answered(verdict, 0);
  const membership = new ScriptMembership(participation, admission);
  const poll = (now: number, scene: Partial<Scene> = {}) =>
    membership.poll({ ...PLAYING, ...scene }, now);
  return { participation, poll };
}

test.each<[Partial<Scene>, string | undefined, boolean]>([
  [{}, undefined, true],
  [{ mistake: "no node", streamSince: undefined }, "no node", false],
  [{ streamSince: undefined }, "the page plays no live stream", false],
  [{ streamSince: undefined, isNative: true }, expect.stringContaining("itself"), true],
  [{ quietSince: undefined }, "the player has just started", false],
  [{ quietSince: undefined, distance: 60_000 }, undefined, true],
  [{ channelProblem: "unknown" }, "unknown", false],
  [{ isWatermarked: true }, "the stream is marked per viewer", true],
])("with %o, the reason is %s", (scene, why, checksIn) => {
  const decision = script().poll(0, scene);
  expect([decision.finding?.why, decision.checksIn]).toEqual([why, checksIn]);
});

test("each stream has a start of its own, and the page learns only of the first", () => {
  const { poll } = script();
  const seen = [
    [0, 0],
    [4_000, 0],
    [5_000, 5_000],
    [9_000, 5_000],
  ].map(([now, streamSince]) => poll(now!, { streamSince, quietSince: undefined }));
  expect(seen.map(({ finding }) => !finding)).toEqual([false, true, false, true]);
  expect(seen.map(({ beginsPlaying }) => beginsPlaying)).toEqual([false, true, false, false]);
});

test("a newcomer at a full origin joins before its stream plays, for a while", () => {
  const { poll } = script({ origin_full: true });
  const reasons = [0, 20_000].map((now) => poll(now, { streamSince: undefined }).finding?.why);
  expect(reasons).toEqual([undefined, "the page plays no live stream"]);
});

test("a viewer that is not needed learns that only if it has agreed, and can be asked", () => {
  const { poll } = script({ needed: false });
  expect(poll(0)).toMatchObject({ beginsPlaying: true });
  expect(poll(0).finding?.why).toContain("does not need");
  expect(poll(0, { consent: "off" }).finding).toBeUndefined();
});

test.each<[Partial<Scene>, boolean, string | undefined, string]>([
  [{ isPaused: true }, false, undefined, "playback is paused"],
  [{}, false, "no_worker", "Web Worker"],
  [{ lacksRanges: true }, true, "other_stream", "ignores Range"],
  [{}, true, "other_stream", "other/7.ts, and the channel"],
])(
  "a player that takes nothing (%o, requests: %s) counts as %s",
  (scene, requests, counted, why) => {
    const { participation, poll } = script();
    const inTree = { ...scene, isInTree: true };
    poll(0, inTree);
    expect(poll(6_000, inTree).finding).toBeUndefined();
    if (requests) participation.requestedAt = 10_000;
    const { finding } = poll(11_000, inTree);
    expect([finding?.counted, finding?.why]).toEqual([counted, expect.stringContaining(why)]);
    expect(poll(20_000).finding, "the reason stays").toBe(finding);
    expect(poll(21_000, { streamSince: 21_000 }).finding, "another stream").toBeUndefined();
  },
);

test("a worker is installed only for a viewer in the tree whose requests are not seen", () => {
  const { poll } = script();
  expect(poll(0, { isInTree: true }).needsWorker).toBe(false);
  const scenes: Partial<Scene>[] = [
    {},
    { isInTree: false },
    { consent: "off" },
    { isPaused: true },
  ];
  const needs = scenes.map((scene) => poll(5_000, { isInTree: true, ...scene }).needsWorker);
  expect(needs).toEqual([true, false, false, false]);
});

test("a player is quiet only when all of its downloads have ended", () => {
  let report: (entries: object) => void;
  class Observer {
    constructor(callback: typeof report) {
      report = callback;
    }
    observe() {}
  }
  vi.stubGlobal("PerformanceObserver", Observer);
  const downloads = new Downloads(new AbortController().signal);
  const ends = (name: string, duration: number) => {
    report({ getEntries: () => [{ name, startTime: 100, duration }] });
    return downloads.quietSince;
  };
  expect(ends("logo.png", 10), "the script has seen no request").toBeUndefined();
  downloads.began("video.m4s");
  downloads.began("audio.m4s");
  const seen = [ends("audio.m4s", 50), ends("video.m4s", 900), ends("logo.png", 2_000)];
  expect(seen).toEqual([undefined, 1_000, 1_000]);
});
