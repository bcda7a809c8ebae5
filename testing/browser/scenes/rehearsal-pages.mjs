// A hidden tab and an intranet page wait for a rehearsal: only with consent, once for each browser, and across
// a restart of the node.
import assert from "node:assert/strict";
import { HideableTab } from "../hideable.mjs";
import { begin, serve } from "../http.mjs";
import { HUB } from "../network.mjs";
import { stun } from "../orchestrator.mjs";
import { until } from "../processes.mjs";
import { rehearse, shows } from "../rehearsing.mjs";

export default async function rehearsalPages(outside, say) {
  const stage = await outside.withNode(await stun(HUB));
  const reports = (holds) => until(String(holds), async () => holds(await rehearse(stage, "show")));
  const { link, script } = await rehearse(stage, "invite");
  const site = await serve((_, answer) => answer.end(begin(answer, "html", Buffer.from(script))));
  stage.servers.push(site);
  const staff = await HideableTab.open(stage.browser, link);
  const intranet = await stage.tab(site.uri);
  stage.tabs.push(staff);
  const calls = () =>
    performance.getEntries().filter((entry) => entry.initiatorType === "fetch").length;
  for (const tab of [staff, intranet]) await shows(tab, /Take part/);
  await rehearse(stage, "start --at 1h");
  for (const tab of [staff, intranet]) assert.equal(await tab.evaluate(calls), 0);

  await staff.evaluate(() => document.querySelector("#agree").click());
  await shows(staff, /is scheduled/);
  await staff.hide();
  await intranet.click(".espalier-question button");
  await intranet.evaluate(() => window.espalierRehearsal.setConsent("receive"));
  const second = await intranet.context().newPage();
  await second.goto(site.uri);
  await shows(second, /Stop network tests/);

  await stage.node.program.kill();
  await shows(staff, /Trying again/);
  await stage.node.start();
  stage.peers.push(stage.node.program);
  await reports((result) => result.devices === 2);
  await rehearse(stage, "start --at now --bitrate 400kbit --duration 10m");
  await shows(staff, /running at 0.4 Mbit/);
  await reports(
    (result) => result.offload > 0.35 && result.reach[0].connected && result.sites[0].download_bps,
  );
  const result = await rehearse(stage, "stop");
  say(JSON.stringify(result));
  assert.equal(result.viewers, 2);
  await shows(staff, /Waiting for the next test/);
  assert.ok(await staff.evaluate(() => document.hidden));
  assert.equal(await second.evaluate(calls), 0);

  await second.click(".espalier-sharing");
  await staff.evaluate(() => document.querySelector("#withdraw").click());
  await reports((result) => result.devices === 0);
  await second.goto(`${link}0`);
  await second.click("#agree");
  await shows(second, /invitation is not valid/);
}
