// Limits a real program that never rests. This needs root, as `--cpu` does.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { Program } from "../../../testing/browser/processes.mjs";
import { CpuQuota } from "../lib/cpu_quota.mjs";

/** Prints the share of a core that it gets while it uses 0.2 s of CPU time. */
const BUSY = `
  const used = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
  const [start, before] = [performance.now(), used()];
  while (used() < before + 200);
  console.log("SHARE=" + (used() - before) / (performance.now() - start));`;

for (const cores of [0.04, 0.25])
  test(`a member of a group with ${cores} cores gets no more`, async () => {
    const quota = await CpuQuota.create();
    await quota.limit(cores);
    const join = `echo $$ > ${quota.members}; exec "$@"`;
    const busy = new Program("sh", ["-ec", join, "sh", process.execPath, "--eval", BUSY]);
    const share = Number(await busy.announced("SHARE"));
    await quota.remove();
    assert.ok(share < 1.2 * cores, `it got ${share}`);
    assert.ok(!existsSync(quota.members));
  });
