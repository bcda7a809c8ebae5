/** Tests when a viewer leaves the tree, and when it tries again. */
import { expect, test } from "vitest";
import { Use } from "../src/players/use.js";

/** Makes a request outside the tree, and returns whether the viewer joins again. */
const triesAgain = (use: Use, now: number) => use.isNeeded((use.askedAt = now), false);

test.each([
  ["another channel", false, 20_000],
  ["other bytes under the same names", true, 72_000],
])("a player that reads %s lets the viewer leave, and return later", (_, matches, returns) => {
  const use = Object.assign(new Use(), { segmentMs: 2_000 });
  use.taken(0);
  const changes = [];
  for (let now = 2_000, isIn = true; changes.length < 2 && now < 400_000; now += 2_000) {
    use.askedAt = now;
    if (matches || now >= 20_000) use.matched(now);
    if (use.isNeeded(now, isIn) !== isIn) {
      changes.push(now);
      isIn = !isIn;
    }
  }
  expect(changes).toEqual([12_000, returns]);
});

test.each([
  ["five minutes", false, 300_000],
  ["one minute, if a discontinuity has come", true, 60_000],
])("a viewer that the tree never helped tries again after %s", (_, hasChanged, pause) => {
  const use = Object.assign(new Use(), { segmentMs: 2_000 });
  expect([10_000, 11_000].map((now) => use.isNeeded(now, true))).toEqual([true, false]);
  if (hasChanged) use.changed();
  expect(triesAgain(use, 10_000 + pause)).toBe(false);
  expect(triesAgain(use, 11_000 + pause)).toBe(true);
  expect(use.isNeeded(21_000 + pause, true), "it begins anew").toBe(true);
});

test("a viewer leaves if most bytes of its last twenty segments came too late", () => {
  const verdicts = (isVideoLate: boolean): boolean[] => {
    const use = new Use();
    // Large video segments alternate with small ones of sound.
    return Array.from({ length: 22 }, (_, now) => {
      use.timed(now, now % 2 ? 1_000 : 50, now % 2 ? isVideoLate : !isVideoLate);
      use.matched(now);
      use.taken(now);
      return use.isNeeded(now, true);
    });
  };
  expect(verdicts(true)).toEqual([...Array<boolean>(19).fill(true), false, false, false]);
  expect(verdicts(false)).not.toContain(false);
});

test("the first segments after a laptop's sleep do not make the viewer leave", () => {
  const use = Object.assign(new Use(), { segmentMs: 2_000 });
  const times = [0, 600_000, 606_000, 612_000];
  expect(times.map((now) => use.isNeeded(now, true))).toEqual([true, true, true, false]);
});
