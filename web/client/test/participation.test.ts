/** Tests when a viewer leaves the tree, and when it tries again. */
import { expect, test } from "vitest";
import { Participation } from "../src/membership/participation.js";

const withShortSegments = () => Object.assign(new Participation(), { segmentMs: 2_000 });

test.each([
  ["another channel", false, 30_000],
  ["other bytes under the same names", true, 20_000],
])("a player that reads %s lets the viewer leave, and return later", (_, matches, returns) => {
  const participation = withShortSegments();
  participation.taken(0);
  const changes = [];
  for (let now = 2_000, isIn = true; changes.length < 2 && now < 400_000; now += 2_000) {
    participation.requestedAt = now;
    if (matches || now >= 30_000) participation.matched(now);
    if (!participation.poll(now, isIn) !== isIn) {
      changes.push(now);
      isIn = !isIn;
    }
  }
  expect(changes).toEqual([12_000, returns]);
});

test("a viewer that the tree never helped tries again after two minutes", () => {
  const participation = withShortSegments();
  const request = (now: number) => participation.poll((participation.requestedAt = now), false);
  expect([10_000, 11_000].map((now) => participation.poll(now, true))).toEqual([undefined, "idle"]);
  expect([130_000, 131_000].map(request)).toEqual(["idle", undefined]);
  expect(participation.poll(141_000, true), "it begins anew").toBeUndefined();
});

test("a viewer leaves if most bytes of its last twenty segments came too late", () => {
  const verdicts = (isVideoLate: boolean): boolean[] => {
    const participation = new Participation();
    // Large video segments alternate with small audio segments.
    return Array.from({ length: 22 }, (_, now) => {
      participation.timed(now, now % 2 ? 1_000 : 50, now % 2 ? isVideoLate : !isVideoLate);
      participation.matched(now);
      participation.taken(now);
      return !participation.poll(now, true);
    });
  };
  expect(verdicts(true)).toEqual([...Array<boolean>(19).fill(true), false, false, false]);
  expect(verdicts(false)).not.toContain(false);
});

/** Plays segments of 2 s for 20 minutes. Returns the seconds at which the viewer leaves and returns. */
function changesWith(isLate: (second: number) => boolean): number[] {
  const participation = withShortSegments();
  const changes = [];
  for (let second = 2, isIn = true; second < 1_200; second += 2) {
    const now = (participation.requestedAt = second * 1_000);
    if (isIn) participation.timed(now, 1_000, isLate(second));
    participation.taken(now);
    if (!participation.poll(now, isIn) !== isIn) {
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
  const participation = withShortSegments();
  const times = [0, 600_000, 606_000, 612_000];
  expect(times.map((now) => !participation.poll(now, true))).toEqual([true, true, true, false]);
});
