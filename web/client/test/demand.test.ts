import type { MasterTrack } from "../src/index.js";
import { expect, test } from "vitest";
import { Demand } from "../src/players/demand.js";

const track = (index: number, name: string, kind: MasterTrack["kind"], more = {}): MasterTrack => ({
  index,
  name,
  kind,
  uri: `https://cdn.example/${name}.m3u8`,
  group: "",
  playsWith: [],
  defaultRendition: false,
  bandwidthBps: 0,
  ...more,
});
const v0 = track(0, "v0", "variant", { playsWith: ["sound"] });
const v1 = track(1, "v1", "variant", { playsWith: ["sound"] });
const english = track(2, "a0", "audio", { group: "sound" });
const german = track(3, "a1", "audio", { group: "sound", defaultRendition: true });
const all = [v0, v1, english, german];

test("the tracks that a node assigns by default are not requested", () => {
  const demand = new Demand(all);
  expect(demand.names).toEqual(["a1", "v0"]);
  expect(demand.asked(v0)).toBe(false);
  expect(demand.asked(german)).toBe(false);
});

test("a track is left only when the next one flows", () => {
  const demand = new Demand(all);
  expect(demand.asked(v1)).toBe(true);
  expect(demand.names).toEqual(["a1", "v0", "v1"]);
  expect(demand.flows(v0.index), "the old one still flows").toBe(false);
  expect(demand.flows(german.index), "another kind").toBe(false);
  expect(demand.flows(v1.index)).toBe(true);
  expect(demand.names).toEqual(["a1", "v1"]);
  expect(demand.flows(v1.index)).toBe(false);
});

test("for a lower rendition, the higher one is left at once", () => {
  const better = { ...v0, bandwidthBps: 2_000_000 };
  const demand = new Demand([better, v1, english, german]);
  expect(demand.asked(v1)).toBe(true);
  expect(demand.names).toEqual(["a1", "v1"]);
  expect(demand.asked(better)).toBe(true);
  expect(demand.names).toEqual(["a1", "v0", "v1"]);
});

test("if the player switches back early, the first track is kept", () => {
  const demand = new Demand(all);
  demand.asked(v1);
  expect(demand.asked(v0)).toBe(true);
  expect(demand.names).toEqual(["a1", "v0", "v1"]);
  expect(demand.flows(v0.index)).toBe(true);
  expect(demand.names).toEqual(["a1", "v0"]);
});
