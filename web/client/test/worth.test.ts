/** Tests when the tree can help a viewer, and when the viewer leaves it. */
import { expect, test } from "vitest";
import { Worth } from "../src/players/worth.js";

test("a viewer that the tree never helped leaves after a few segments, and tries again later", () => {
  const worth = new Worth();
  expect([1, 2, 3, 4].map((at) => worth.miss(at * 1_000, 0, true))).toEqual([
    false,
    false,
    false,
    true,
  ]);
  expect(worth.isWorthAnotherTry(200_000, 0)).toBe(false);
  expect(worth.isWorthAnotherTry(310_000, 0)).toBe(true);
  expect(worth.miss(311_000, 0, true), "it begins anew").toBe(false);
});

test("after a discontinuity, the viewer tries again sooner", () => {
  const worth = new Worth();
  for (let at = 0; at < 4; at++) worth.miss(at, 0, true);
  expect(worth.isWorthAnotherTry(30_000, 1)).toBe(false);
  expect(worth.isWorthAnotherTry(61_000, 1)).toBe(true);
});

test("a viewer that the tree has helped stays during an advertisement", () => {
  const worth = new Worth();
  worth.hit(1_000);
  for (let at = 2_000; at < 120_000; at += 2_000) expect(worth.miss(at, 1, true)).toBe(false);
  worth.hit(120_000);
  expect(worth.miss(200_000, 2, true)).toBe(false);
  expect(worth.miss(301_000, 2, true)).toBe(true);
});

test("segments that are older than the tree's count only after a long time", () => {
  const worth = new Worth();
  for (let at = 0; at < 180_000; at += 2_000) expect(worth.miss(at, 0, false)).toBe(false);
  expect(worth.miss(181_000, 0, false)).toBe(true);
});

test("a viewer leaves if most bytes of its last twenty segments came too late", () => {
  const verdicts = (isVideoLate: boolean): boolean[] => {
    const worth = new Worth();
    // Large video segments alternate with small ones of sound.
    return Array.from({ length: 20 }, (_, index) =>
      index % 2 ? worth.timed(0, 0, 1_000, isVideoLate) : worth.timed(0, 0, 50, !isVideoLate),
    );
  };
  expect(verdicts(true).indexOf(true)).toBe(19);
  expect(verdicts(false)).not.toContain(true);
});
