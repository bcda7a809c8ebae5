// Two pages share MediaMTX's default stream, beside one that watches alone. Then the same with sessions
// that are bound to each reader's address.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { Front } from "../front.mjs";
import { encoder, mediamtx } from "../media_servers.mjs";
import { until } from "../processes.mjs";
import { guest, share, shows, text } from "../watching.mjs";

export default async function sessions(stage, say) {
  const { ingest, source } = await mediamtx(stage);
  (await encoder(stage))(ingest);
  await until("the stream", async () => (await fetch(source)).ok);
  const homes = [await stage.onLine(50), await stage.onLine(50)];
  const policy = `${stage.directory}/sessions.toml`;
  for (const name of ["defaults", "sessions"]) {
    const start = () => Front.start(stage, source, name === "sessions");
    const [front, control] = [await start(), await start()];
    const advice = await stage.cli("check", front.source, "--page", stage.endpoint);
    await writeFile(policy, /viewer_address_parts = [^`]*/.exec(advice)?.[0] ?? "");
    await stage.channel(`${name}-alone`, control, "--public", "--policy", policy);
    await stage.channel(name, front, "--public", "--policy", policy);
    const link = `${stage.endpoint}/watch/${name}`;
    const tabs = [await guest(stage, `${link}-alone`, { consent: "off" })];
    for (const home of homes) {
      await shows(tabs.at(-1));
      tabs.push(await guest(stage, link, home));
    }
    await share(tabs);
    front.toBrowsers = control.toBrowsers = 0;
    await until("30 s are played", () => control.toBrowsers > 10e6);
    const offload = 100 - (50 * front.toBrowsers) / control.toBrowsers;
    const all = async (id) => (await Promise.all(tabs.map((tab) => text(tab, id)))).join(", ");
    say(
      `${name}: offload ${offload.toFixed(1)} % of 50; alone and sharing: ${await all("latency")} behind live, ${await all("stalls")} stalls`,
    );
    assert.equal(front.refused, 0);
    assert.ok(offload >= 45);
    for (const tab of tabs) await tab.close();
  }
}
