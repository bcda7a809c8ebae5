/** Tests what a page does whose timers are late. */
import { expect, test } from "vitest";
import { Lag } from "../src/engine/lag.js";
import { Participation } from "../src/membership/participation.js";
import { bytesOf, pass, tree, urlOf } from "./tree.js";

test("the relay engine's deadline leaves a busy page the time for its turns", async () => {
  const { ask, viewer } = tree();
  viewer.lag.worst = 200;
  ask(urlOf(35), { buffer: 3_000 });
  await pass(0);
  expect(viewer.want).toHaveBeenCalledExactlyOnceWith(expect.anything(), 2_200);
});

test.each([
  ["a punctual page waits for the relay engine", 100, false, []],
  ["a busy page downloads the segment itself", 300, false, [{ type: "cdn" }]],
  ["a busy page does not download what its engine is downloading", 300, true, []],
])("when the buffer runs low, %s", async (_, worst, isFetching, expected) => {
  const { ask, viewer } = tree();
  Object.assign(viewer, { lag: { usual: 0, worst }, isFetching: () => isFetching });
  const { replies } = ask(urlOf(35), { buffer: 3_000 });
  await pass(1_250);
  expect(replies).toEqual([]);
  await pass(1_500);
  expect(replies).toEqual(expected);
});

test.each([
  ["long tasks, but a quick tree", 25, 200, undefined],
  ["a slow tree, but punctual timers", 3, 3_500, undefined],
  ["a full CPU and a tree that keeps up", 20, 2_000, undefined],
  ["very late timers and a slow tree", 90, 1_500, "busy"],
])("a page with %s stays in the tree, or not", async (_, usual, waits, unused) => {
  const { ask, viewer, sign, hold, supply } = tree();
  viewer.lag.usual = usual;
  const key = sign(36);
  const { replies } = ask(urlOf(36));
  await pass(waits);
  hold(key);
  await pass(0);
  expect(replies.at(-1)).toEqual({ type: "end" });
  expect(supply.proxy.participation.unused).toBe(unused);
});

test.each([
  [100, undefined],
  [1_500, "busy"],
])("a page that lags leaves if its own download takes long: %i ms", async (takes, unused) => {
  const { ask, viewer, supply } = tree();
  viewer.lag.usual = 90;
  const { replies, fetched } = ask(urlOf(35), { hasCredentials: true });
  await pass(takes);
  expect(replies).toEqual([{ type: "cdn" }]);
  fetched(bytesOf(35).buffer, takes, false);
  expect(supply.proxy.participation.unused).toBe(unused);
});

test.each([
  ["keeps up", 25, { behind: 0, buffer: 500 }, undefined],
  ["stays far from live with a full buffer", 25, { behind: 20_000, buffer: 10_000 }, undefined],
  ["catches up, with punctual timers", 3, { behind: 20_000, buffer: 0 }, undefined],
  ["falls behind, with late timers", 25, { behind: 6_000, buffer: 500 }, "busy"],
])("a page whose player %s stays in the tree, or not", async (_, usual, player, unused) => {
  const { ask, viewer, sign, hold, supply } = tree();
  viewer.lag.usual = usual;
  hold(sign(36));
  const { replies } = ask(urlOf(36), player);
  await pass(0);
  expect(replies.at(-1)).toEqual({ type: "end" });
  expect(supply.proxy.participation.unused).toBe(unused);
});

test("a busy page pauses twice as long after each short try, and briefly after a long one", () => {
  const participation = Object.assign(new Participation(), { segmentMs: 2_000 });
  let now = 0;
  const pauses = [0, 4, 4, 4, 4, 4, 600].map((seconds) => {
    const leftAt = (now += seconds * 1_000);
    // The tree and the CDN both answer the last request late.
    participation.waited(now, 2_000, 100, 1);
    participation.waited(now, 2_000, 100, 1);
    while (participation.poll(now, false)) participation.requestedAt = now += 2_000;
    return (now - leftAt) / 1_000;
  });
  expect(pauses).toEqual([20, 40, 80, 160, 300, 300, 20]);
});

test("a busy page tries again after a pause of its own, whatever happens to the stream", () => {
  const returns = [1, 1.5].map((tolerance) => {
    const participation = Object.assign(new Participation(), { segmentMs: 2_000 });
    participation.waited(0, 2_000, 100, tolerance);
    for (let now = 0; ; now += 2_000) {
      participation.requestedAt = now;
      participation.changed(now);
      if (!participation.poll(now, false)) return now;
    }
  });
  expect(returns).toEqual([20_000, 30_000]);
});

test("neither the first event, nor one suspension, nor a hidden tab is a strain", () => {
  const [first, suspended, hidden, busy] = [new Lag(), new Lag(), new Lag(), new Lag()];
  hidden.isThrottled = true;
  first.onTimer(900, 900);
  for (let turn = 1; turn <= 20; turn++) {
    suspended.onTimer(turn === 20 ? 60_000 : 0, turn * 500);
    for (const lag of [hidden, busy]) lag.onTimer(500, turn * 1_000);
  }
  const strained = [first, suspended, hidden, busy].map(({ isStrained }) => isStrained);
  expect(strained).toEqual([false, false, false, true]);
  expect([first.worst, hidden.worst, busy.worst]).toEqual([0, 0, 500]);
});
