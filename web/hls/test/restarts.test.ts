import { expect, test } from "vitest";
import { beginsAgain } from "../src/restarts.js";

const playlist = (endSN: number, programDateTime: number | null, age = 0): any => ({
  ...{ endSN, age, targetduration: 2 },
  fragments: [{ programDateTime }],
});

test.each([
  ["the next segment", playlist(50, 1_000), playlist(51, 3_000), false],
  ["lower numbers with later dates", playlist(50, 1_000), playlist(1, 9_000), true],
  ["an outdated cache", playlist(50, 9_000, 60), playlist(46, 1_000), false],
  ["lower numbers without dates, briefly", playlist(50, null, 2), playlist(1, null), false],
  ["lower numbers without dates, for long", playlist(50, null, 7), playlist(3, null), true],
])("a restart of the packager: %s", (_, before, now, expected) => {
  expect(beginsAgain(before, now)).toBe(expected);
});
