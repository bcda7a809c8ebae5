/** Tests how a player is held back for the origin's sake. */
import { expect, test } from "vitest";
import { Admission } from "../../client/src/membership/admission.js";
import { Restraint } from "../src/control/restraint.js";

function restrained() {
  const admission = new Admission();
  admission.checkIn({ consent: "share" } as any);
  return { admission, restraint: new Restraint(admission as any) };
}

test.each([
  ["the node's assignment", {}, true],
  ["its verdict", { lowered: true }, false],
  ["a full origin", { origin_full: true }, false],
])("%s caps the rendition, and then the page's own cap returns once", (_, verdict, isLowered) => {
  const { admission, restraint } = restrained();
  expect(restraint.cap(false, 3, 1, 0)).toBeUndefined();
  admission.answered(verdict, 0);
  expect([3, 1].map((current) => restraint.cap(isLowered, current, 1, 0))).toEqual([1, 1]);
  admission.answered({}, 20_000);
  expect([1, 3].map((current) => restraint.cap(false, current, 1, 20_000))).toEqual([3, undefined]);
});

test("a player is stopped in the waiting room once it loads segments, and resumed only if it was", () => {
  const { admission, restraint } = restrained();
  expect(restraint.hold(true, false), "the page has stopped it").toBeUndefined();
  admission.answered({ place: 2 }, 0);
  expect(restraint.hold(false, true), "it plays another stream").toBeUndefined();
  const commands = [false, true, false].map((loads) => restraint.hold(true, loads));
  expect(commands).toEqual([undefined, "stop", undefined]);
  admission.answered({ place: 0 }, 0);
  expect([false, true].map((loads) => restraint.hold(true, loads))).toEqual(["resume", undefined]);
});
