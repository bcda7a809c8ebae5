import assert from "node:assert/strict";
import { test } from "node:test";
import { sum } from "../lib/figures.mjs";
import { figuresOfVisits } from "../lib/visits/figures.mjs";
import { drawSchedule } from "../lib/visits/schedule.mjs";

const WISHES = { viewers: 16, seconds: 120, visit: 60, apart: 2 };

test("each home is visited from its start to the end of the run", () => {
  for (let seed = 1; seed <= 100; seed++)
    for (const { starts, lengths } of drawSchedule(WISHES, seed)) {
      assert.equal(Math.round(starts + sum(lengths)), WISHES.seconds);
      assert.ok(Math.min(...lengths) >= WISHES.visit / 4);
    }
});

test("the seed decides the visits", () => {
  assert.deepEqual(drawSchedule(WISHES, 1), drawSchedule(WISHES, 1));
  assert.notDeepEqual(drawSchedule(WISHES, 1), drawSchedule(WISHES, 2));
});

/** One visit of a minute, in which the player got 1,000 bytes. */
function recordOf(system, run, mediaBytes, mediaRequests) {
  const counts = { mediaBytes, mediaRequests, playlistBytes: 0, playlistRequests: 10 };
  const last = { fragmentBytes: 1_000, latencies: [], connections: {} };
  return {
    ...{ system, run, scene: "visits", wishes: WISHES, processor: {} },
    cdn: { viewer: counts, signer: { ...counts, mediaBytes: 1_000 } },
    visits: [{ seconds: 60, last }],
  };
}

test("ratios refer to p2p-media-loader with the same visits, without the signer's copy", () => {
  const own = recordOf("espalier:default", 1, 250, 50);
  const sameSeed = recordOf("p2p-media-loader:tuned", 1, 500, 20);
  const otherSeed = recordOf("p2p-media-loader:tuned", 2, 900, 90);
  const { offload, bytesRatio, requestsRatio } = figuresOfVisits(own, [own, sameSeed, otherSeed]);
  assert.deepEqual([offload, bytesRatio, requestsRatio], [75, 0.5, 2]);
  assert.equal(figuresOfVisits(own, [own, otherSeed]).bytesRatio, NaN);
});
