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

/** Plays segments of 2 s for 20 minutes. Returns the seconds at which the viewer leaves and returns. */
function changesWith(isLate: (second: number) => boolean): number[] {
  const use = Object.assign(new Use(), { segmentMs: 2_000 });
  const changes = [];
  for (let second = 2, isIn = true; second < 1_200; second += 2) {
    const now = (use.askedAt = second * 1_000);
    if (isIn) use.timed(now, 1_000, isLate(second));
    use.taken(now);
    if (use.isNeeded(now, isIn) !== isIn) {
      changes.push(second);
      isIn = !isIn;
    }
  }
  return changes;
}

test("a viewer stays if its segments come in time again before it has seen twenty", () => {
  expect(changesWith((second) => second <= 28)).toEqual([]);
});

test("a viewer whose segments were late for a while returns soon, each time", () => {
  expect(changesWith((second) => second % 600 > 100 && second % 600 < 130)).toEqual([
    122, 138, 722, 738,
  ]);
});

test("a viewer whose segments are always late tries briefly, and ever less often", () => {
  const [first, ...later] = changesWith(() => true).map((at, i, all) => at - (all[i - 1] ?? 0));
  expect(first).toBe(40);
  expect(later).toEqual([16, 10, 30, 10, 60, 10, 120, 10, 240, 10, 300, 10, 300, 10]);
});

test("the first segments after a laptop's sleep do not make the viewer leave", () => {
  const use = Object.assign(new Use(), { segmentMs: 2_000 });
  const times = [0, 600_000, 606_000, 612_000];
  expect(times.map((now) => use.isNeeded(now, true))).toEqual([true, true, true, false]);
});
