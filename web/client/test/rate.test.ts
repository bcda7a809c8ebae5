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

test("one fast download raises the estimate, and one slow one does most of lowering it", () => {
  const rates = [measured(1e6, 2e7), measured(3e6, 1e6), measured(2e7, 1e6, 1e6)];
  expect(rates.map(({ bps }) => Math.round(bps))).toEqual([2e7, 1.5e6, 1e6]);
});

test("a part that has waited for the encoder does not lower it", () => {
  const rate = measured(2e7);
  rate.downloaded(50_000, 500, 0, true);
  expect(rate.bps).toBe(2e7);
});

test.each([
  [{ own: 2_000_000 }, 1e6, true, true],
  [LOWEST, 3e5, true, false],
  [LOWEST, 1e6, false, false],
  [MIDDLE, 3e5, false, false],
  [MIDDLE, 2e6, false, false],
  [MIDDLE, 2e7, true, false],
  [BEST, 2.5e6, false, false],
  [BEST, 4e6, true, false],
])("%o at %i bit/s has room: %s, and after a fall: %s", (rung, bps, before, after) => {
  const rate = measured(bps);
  expect(rate.hasRoom(rung)).toBe(before);
  rate.fell();
  expect(rate.hasRoom(rung)).toBe(after);
});

test("probes go on only while a better rendition is out of reach", () => {
  const rate = measured(...Array(5).fill(1.5e6));
  expect([7_000, 8_000].map((now) => rate.needsProbe(MIDDLE, 500, now))).toEqual([false, true]);
  expect(rate.needsProbe(BEST, 500, 60_000)).toBe(false);
  rate.downloaded(500_000, 400, 60_000);
  expect(rate.needsProbe(MIDDLE, 500, 99_000)).toBe(false);
  // A player that has not switched up by then has a limit of its own.
  expect([70_000, 91_000].map((now) => rate.isClimbing(MIDDLE, now))).toEqual([true, false]);
});

test.each([3.5e5, 1.7e6])("one download at %i bit/s does not hold a player down", (bps) => {
  expect(measured(8e5, bps).needsProbe(LOWEST, 2_000, 2_100)).toBe(true);
});

test("a connection that only just has room must keep it for a while", () => {
  const rate = measured(1.7e6, 1.7e6);
  expect(rate.hasRoom(LOWEST)).toBe(false);
  rate.downloaded(1.7e6 / 8, 1_000, 30_000);
  expect(rate.hasRoom(LOWEST)).toBe(true);
});

test("the wait during a collapse does not make the next one take longer to notice", () => {
  const rate = measured(2e7);
  for (const ms of [...Array(20).fill(100), 2_000]) rate.waited(ms);
  rate.fell();
  expect(rate.usualWaitMs).toBe(100);
});
