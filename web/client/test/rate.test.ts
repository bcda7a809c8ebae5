/** Tests the bandwidth estimate, and when it leaves room for the tree. */
import { expect, test } from "vitest";
import { Rate } from "../src/players/rate.js";

const LOWEST = { own: 400_000, better: 800_000 };
const MIDDLE = { lower: 400_000, own: 800_000, better: 2_000_000 };
const BEST = { lower: 800_000, own: 2_000_000 };

function measured(...rates: number[]) {
  const rate = new Rate();
  for (const bps of rates) rate.downloaded(bps / 8, 1_000, 0);
  return rate;
}

test("one fast download raises the estimate, and two slow ones lower it", () => {
  const rates = [measured(1e6, 2e7), measured(2e7, 1e6), measured(2e7, 1e6, 1e6)];
  expect(rates.map(({ bps }) => bps)).toEqual([2e7, 2e7, 1e6]);
});

test.each([
  [{ own: 2_000_000 }, 1e6, true, true],
  [LOWEST, 3e5, false, true],
  [MIDDLE, 1e6, false, false],
  [MIDDLE, 2e6, false, true],
  [MIDDLE, 2e7, true, true],
  [BEST, 4e6, true, true],
])("%o at %i bit/s has room: %s after a fall, %s later", (rung, bps, soon, later) => {
  const rate = measured(2e7);
  rate.fell(0);
  rate.downloaded(bps / 8, 1_000, 0);
  expect([1_000, 31_000].map((now) => rate.hasRoom(rung, now))).toEqual([soon, later]);
});

test("small probes go on only while a better rendition is out of reach", () => {
  const rate = measured(1.5e6);
  expect([7_000, 8_000, 9_000].map((now) => rate.probe(MIDDLE, now))).toEqual([0, 50_000, 0]);
  expect(rate.probe(BEST, 60_000)).toBe(0);
  rate.probed(50_000, 400);
  expect(rate.isOutdated).toBe(false);
  rate.probed(50_000, 40);
  expect([rate.bps, rate.isOutdated]).toEqual([1.5e6, true]);
  rate.downloaded(500_000, 400, 60_000);
  expect([rate.bps, rate.probe(MIDDLE, 70_000)]).toEqual([1e7, 0]);
  // A player that has not switched up by then has a limit of its own.
  expect([70_000, 91_000].map((now) => rate.isClimbing(MIDDLE, now))).toEqual([true, false]);
});
