/** Runs the cases that the native viewer runs too, in `peer/proxy/src/membership/tests.rs`. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { Admission, type Visitor } from "../src/membership/admission.js";
import { obstacleOf } from "../src/membership/obstacle.js";
import { Participation } from "../src/membership/participation.js";
import { pauseAfterRefusal } from "../src/membership/retry.js";
import { hasEnded } from "../src/membership/startup.js";

const file = new URL("../../../proto/conformance/membership.json", import.meta.url);
const cases = JSON.parse(readFileSync(file, "utf8"));

test.each<any>(cases.startup)("$name", (one) => {
  const startup = { isBuffered: !!one.is_buffered, quietSince: one.quiet_since_ms };
  expect(hasEnded(startup, 0, one.now_ms)).toBe(one.has_ended);
});

/** Makes a player's request. The tree delivers only while the viewer is in it. */
function request(participation: Participation, player: string, isInTree: boolean, now: number) {
  participation.requestedAt = now;
  if (player === "reads_other") return;
  participation.matched(now);
  participation.linger(player === "is_shifted" ? now : undefined);
  if (!isInTree || player === "misses") return;
  participation.timed(now, 1_000, player === "is_late");
  participation.taken(now);
}

test.each<[string, any]>(Object.entries(cases.participation))("%s", (_, one) => {
  const segment = one.segment_s ?? 2;
  const participation = new Participation();
  participation.segmentMs = segment * 1_000;
  const changes = [];
  let unused: string | undefined;
  let second = 1;
  for (const { player, until_s: last, discontinuity } of one.steps) {
    if (discontinuity) participation.changed(second * 1_000);
    for (; second <= last; second++) {
      if (player === "sleeps") continue;
      const now = second * 1_000;
      if (second % segment === 0 && player !== "pauses")
        request(participation, player, !unused, now);
      const before = unused;
      unused = participation.poll(now, !before);
      if (unused !== before) changes.push(`${second} ${unused ?? "in"}`);
    }
  }
  expect(changes).toEqual(one.changes);
});

test.each<any>(cases.obstacles)("with $gates, the obstacle is $obstacle", ({ gates, obstacle }) => {
  const found = obstacleOf({
    isAbsent: gates.includes("absent"),
    isWatermarked: gates.includes("watermarked"),
    unused: gates.includes("late") ? "late" : undefined,
    isWaiting: gates.includes("waiting"),
    isNeeded: gates.includes("needed"),
  });
  expect(found ?? null).toBe(obstacle);
});

test.each<any>(cases.refusals)("a refused viewer may pause for $pause_ms ms", (one) => {
  expect(pauseAfterRefusal(one.random)).toBe(one.pause_ms);
});

function visitorOf({ consent = "share", is = [] }: any): Visitor {
  return {
    consent,
    uploadBps: 5_000_000,
    mobile: is.includes("mobile"),
    isKnown: is.includes("known"),
    isWatching: !is.includes("idle"),
    isSteered: true,
    hasSession: is.includes("in_session"),
    isPaused: is.includes("paused"),
    obstacle: is.includes("watermarked") ? "marked_per_viewer" : undefined,
    fromCdn: 0,
    downloadBps: 0,
  };
}

test.each<[string, any]>(Object.entries(cases.check_ins))("%s", (_, steps) => {
  const admission = new Admission();
  admission.begin(0);
  for (const [index, step] of steps.entries()) {
    // A step without an answer gets one that counts the viewer, and `null` means that none comes.
    const { says, answer = { again_ms: 5_000, needed: true }, shares } = step;
    const now = index * 6_000;
    const checkIn = admission.checkIn(visitorOf(step));
    expect(checkIn ?? null, `step ${index}`).toEqual(says && expect.objectContaining(says));
    if (!checkIn) continue;
    admission.answered(answer ?? undefined, now);
    if (step.looks_after_ms) expect(admission.pollInterval).toBe(step.looks_after_ms);
    if (shares !== undefined) expect(admission.isNeeded(now) && !admission.isWaiting).toBe(shares);
  }
});
