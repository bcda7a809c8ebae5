// A viewer that saves data or runs on battery must not serve others. Once that is over, it must.
// With `allow_on_wifi`, a device on battery serves others only while it can spare it.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fedBy, flawless, idOf, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function spares(stage, say) {
  const saver = await player(stage, { fed: "by the CDN", saves: true });
  const unplugged = await player(stage, { fed: "by the CDN", unplugged: true });
  const taker = await player(stage, { fed: "by the CDN", consent: "receive" });
  await playOn([saver, unplugged, taker], 5);
  for (const tab of [saver, unplugged])
    if ((await statistics(tab)).bytesToPeers > 0) throw new Error("it served others nevertheless");

  const serves = async (tab) => {
    const id = await idOf(tab);
    await until("it serves another", async () => (await fedBy(taker)) === id);
  };
  await saver.evaluate(() => {
    window.saves = false;
    window.navigator.connection.dispatchEvent(new window.Event("change"));
  });
  await serves(saver);
  await playOn([taker], 3);
  await saver.context().close();
  await unplugged.evaluate(() => {
    window.battery.charging = true;
    window.battery.dispatchEvent(new window.Event("chargingchange"));
  });
  await serves(unplugged);
  await playOn([taker], 3);
  await flawless(stage, [unplugged, taker]);
  say("neither served others at first, and each did afterwards");
  for (const tab of [unplugged, taker]) await tab.context().close();
  await onWifi(stage, say);
}

async function onWifi(stage, say) {
  const policy = join(await stage.folder(), "policy.toml");
  await writeFile(policy, "allow_on_wifi = true");
  await stage.channel("on-wifi", stage.origin, "--policy", policy);
  const laptop = await player(stage, { fed: "by the CDN", unplugged: true });
  const taker = await player(stage, { fed: "by the CDN", consent: "receive" });
  const id = await idOf(laptop);
  const setter = (target, name, event) => (value) =>
    laptop.evaluate(`
      Object.defineProperty(${target}, "${name}", { value: ${JSON.stringify(value)}, configurable: true })
        .dispatchEvent(new Event("${event}"))`);
  const type = setter("navigator.connection", "type", "change");
  const level = setter("battery", "level", "levelchange");
  const hidden = setter("document", "hidden", "visibilitychange");
  await level(0.8);
  await playOn([taker], 3);
  if ((await statistics(laptop)).bytesToPeers > 0)
    throw new Error("it served on an unknown network");

  await type("wifi");
  for (const [set, bad, good] of [
    [level, 0.4, 0.8],
    [hidden, true, false],
    [type, "cellular", "wifi"],
  ]) {
    await until("it serves another", async () => (await fedBy(taker)) === id);
    await playOn([taker], 2);
    await set(bad);
    const since = performance.now();
    await until("its child moves", async () => (await fedBy(taker)) !== id);
    say(`its child moved after ${Math.round(performance.now() - since)} ms`);
    await playOn([taker], 2);
    await set(good);
  }
  await flawless(stage, [laptop, taker]);
}
