// Counts all that the origin sends for one, two and four viewers in their first minute, beside a viewer
// without Espalier. Creating the channel does not count.
import assert from "node:assert/strict";
import { Front } from "../front.mjs";
import { encoder, nginxRtmp } from "../media_servers.mjs";
import { until } from "../processes.mjs";
import { guest } from "../watching.mjs";

export default async function smallAudience(stage, say) {
  const { ingest, source } = await nginxRtmp(stage);
  (await encoder(stage))(ingest);
  await until(
    "the stream",
    async () => (await (await fetch(source)).text()).split(".ts").length > 4,
  );
  const ratios = [];
  for (const count of [1, 2, 4]) {
    const front = await Front.start(stage, source);
    const control = await Front.start(stage, source);
    await stage.channel(`few-${count}-alone`, control, "--public");
    await stage.channel(`few-${count}`, front, "--public");
    await until("the signer has its sample", () => front.bytes > 500e3);
    front.bytes = 0;
    const link = `${stage.endpoint}/watch/few-${count}`;
    const opening = Array.from({ length: count }, () => guest(stage, link));
    const tabs = await Promise.all([...opening, guest(stage, `${link}-alone`, { consent: "off" })]);
    await until("a minute is played", () => control.toBrowsers > 22e6);
    ratios.push(front.bytes / (count * control.toBrowsers));
    say(`${count} viewers: ${ratios.at(-1).toFixed(3)} times the bytes`);
    for (const tab of tabs) await tab.close();
  }
  assert.ok(ratios.every((ratio) => ratio <= 1.05));
}
