// The self-test while it is off, on a phone that waits for a TV with a remote control, and in a site that is off.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { HUB } from "../network.mjs";
import { stun } from "../orchestrator.mjs";
import { until } from "../processes.mjs";
import { shows } from "../rehearsing.mjs";

const PICTURES = new URL("../../../target/pictures", import.meta.url).pathname;
const PHONE = { viewport: { width: 375, height: 667 }, userAgent: "Android Chrome/140 Mobile" };

export default async function selfTestPair(outside, say) {
  const stage = await outside.withNode(await stun(HUB));
  const phone = await stage.tab(`${stage.endpoint}/self-test`, PHONE);
  await shows(phone, /The self-test is off/);
  await stage.cli("rehearse", "self-test", "on");
  await phone.click("#again");
  await shows(phone, /untested: no partner.*UDP Works.*allow_mobile/);
  await phone.screenshot({ path: `${PICTURES}/self-test-alone.png`, fullPage: true });

  const tv = await stage.tab(phone.url(), { viewport: { width: 800, height: 390 } });
  await shows(tv, /On a second device/);
  await tv.keyboard.press("ArrowDown");
  await tv.waitForSelector("#code:focus");
  await tv.keyboard.type(`${await phone.innerText("#own-code")}\n`);
  const start = Date.now();
  for (const tab of [phone, tv]) await shows(tab, /can receive from other viewers and send/);
  say(`both have passed ${Date.now() - start} ms after the code was entered`);
  await tv.screenshot({ path: `${PICTURES}/self-test.png` });
  await until("the sessions have ended", async () => {
    const channel = await stage.cli("channel", "get", "self-test", "--format", "json");
    return JSON.parse(channel).audience.peers === 0;
  });
  await phone.click("#copy");
  await shows(phone, /Copied/);
  assert.match(await phone.inputValue("#copied"), /^Send – Yes/m);

  const file = `${await stage.folder()}/sites.csv`;
  await writeFile(file, `Group Id;Subnets;P2P\n<b>VPN;${HUB}/32;Off\n`);
  await stage.cli("sites", "import", file);
  await tv.click("#again");
  await shows(tv, /can neither.*Site <b>VPN, where viewers do not share/);
}
