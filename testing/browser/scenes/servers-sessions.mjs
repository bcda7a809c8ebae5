// One page watches MediaMTX's default stream alone, and then two share it. Then the same with sessions
// that are bound to each reader's address. Three browsers at once would be too many for two cores.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { Front } from "../front.mjs";
import { encoder, mediamtx } from "../media_servers.mjs";
import { until } from "../processes.mjs";
import { guest, share, shows, text } from "../watching.mjs";

/** Watches for about 30 s. Returns the origin's bytes for each page and ms, and what the pages show. */
async function measure(front, tabs) {
  const all = (id) => Promise.all(tabs.map((tab) => text(tab, id)));
  const before = await all("stalls");
  const began = performance.now();
  front.toBrowsers = 0;
  await until("the origin has sent 10 MB", () => front.toBrowsers > 10e6);
  const rate = front.toBrowsers / tabs.length / (performance.now() - began);
  const stalls = (await all("stalls")).map((count, index) => count - before[index]);
  return { rate, stalls, shown: `${await all("latency")} behind live, ${stalls} stalls` };
}

export default async function sessions(stage, say) {
  const { ingest, source } = await mediamtx(stage);
  (await encoder(stage))(ingest);
  await until("the stream", async () => (await fetch(source)).ok);
  const homes = [await stage.onLine(50), await stage.onLine(50)];
  const policy = `${stage.directory}/sessions.toml`;
  for (const name of ["sessions", "defaults"]) {
    const front = await Front.start(stage, source, name === "sessions");
    const advice = await stage.cli("check", front.source, "--page", stage.endpoint);
    await writeFile(policy, /viewer_address_parts = [^`]*/.exec(advice)?.[0] ?? "");
    await stage.channel(name, front, "--public", "--policy", policy);
    const link = `${stage.endpoint}/watch/${name}`;
    const control = await guest(stage, link, { ...homes[0], consent: "off" });
    await shows(control);
    const alone = await measure(front, [control]);
    await control.close();
    const tabs = [];
    for (const home of homes) {
      tabs.push(await guest(stage, link, home));
      await shows(tabs.at(-1));
    }
    await share(tabs);
    const sharing = await measure(front, tabs);
    const offload = 100 - (100 * sharing.rate) / alone.rate;
    say(`${name}: offload ${offload.toFixed(1)} % of 50; ${sharing.shown}; alone ${alone.shown}`);
    assert.equal(front.refused, 0);
    assert.ok(offload >= 45);
    assert.ok(Math.max(...sharing.stalls) <= alone.stalls[0], "sharing causes stalls");
    for (const tab of tabs) await tab.close();
  }
}
