import { expect, test } from "vitest";
import { Demand } from "../src/players/demand.js";

const KINDS: Record<string, string> = { v: "variant", a: "audio", s: "subtitles" };

test.each([
  ["a switch up leaves the old rendition at once", "v1 a0 v2", "v2 a0", 0],
  ["so does a switch down", "v2 a0 v1", "v1 a0", 1],
  ["another language", "v1 a0 a1", "v1 a1", 0],
  ["a preview does not replace the main player", "v1 v2 v1 v2 v1", "v2", 0],
  ["a player that returns to the lower rendition", "v1 v2 v1 v1", "v1", 1],
  ["subtitles that were turned off", `s0${" v1".repeat(11)}`, "v1", 0],
])("%s", (_, requests, wanted, switchesDown) => {
  const demand = new Demand();
  const down = requests.split(" ").filter((name, second) => {
    const track: any = { name, kind: KINDS[name[0]!], bandwidthBps: Number(name[1]) };
    return demand.requested(track, 2_000, second * 1_000);
  });
  expect([demand.tracks.map(({ name }) => name).join(" "), down.length]).toEqual([
    wanted,
    switchesDown,
  ]);
});
