import { expect, test } from "vitest";
import { stateOf, type Known } from "../src/state.js";

const known: Known = {
  consent: "share",
  notice: undefined,
  isNative: false,
  isInTree: false,
  problem: undefined,
};

test.each([
  [{ consent: "off" }, "alone, from the CDN"],
  [{ isNative: true }, "cannot share"],
  [{ isInTree: true }, "in the tree"],
  [{ isInTree: true, notice: "CORS" }, "CORS"],
  [{}, "not in the tree now"],
  [{ problem: "the node does not answer" }, "answer); playback continues"],
] as const)("with %o, the page says %s", (news, text) => {
  expect(stateOf({ ...known, ...news })).toContain(text);
});
