// The script with a player that only the service worker reaches. Whatever happens to the worker, the
// page plays on.
import { anyPlayer, fedByPeers, joins, says, workers } from "../any_player.mjs";
import { flawless, playOn, plays } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function anyWorker(stage, say) {
  await stage.native();
  const status = await stage.cli("status").catch(({ stdout }) => stdout);
  const [integrity] = /sha384-\S+/.exec(status);
  const tab = await anyPlayer(stage, "hlsjs", {
    integrity,
    consent: "ask",
    cmcd: "",
    unreachable: "",
  });
  const question = tab.getByRole("dialog");
  await question.waitFor();
  if ((await workers(tab)) + (await tab.evaluate(() => window.connections)) > 0)
    throw new Error("it has done something before the viewer agreed");
  await question.getByRole("button", { name: "Share" }).click();
  say(`${await fedByPeers(tab)} % from other viewers`);

  const browser = await tab.context().newCDPSession(tab);
  await browser.send("ServiceWorker.enable");
  await browser.send("ServiceWorker.stopAllWorkers");
  say(`${await fedByPeers(tab)} % after the browser has stopped the worker`);
  await flawless(stage, [tab]);

  await browser.send("Page.reload", { ignoreCache: true });
  await says(tab, "reload with Shift");
  await playOn([tab], 2);
  await flawless(stage, [tab]);

  await tab.reload();
  await plays(tab);
  await joins(tab);
  await tab.getByRole("button", { name: "Stop sharing" }).waitFor();
  await stage.cli("channel", "update", stage.watched, "--rollout", "0");
  await until("the kill switch removes the worker", async () => (await workers(tab)) === 0);
  await playOn([tab], 2);
  await flawless(stage, [tab]);
  await tab.context().close();
  await stage.cli("channel", "update", stage.watched, "--rollout", "100");

  const removed = await anyPlayer(stage, "videojs", { unreachable: "" });
  await fedByPeers(removed);
  await removed.evaluate(() => window.espalier.remove());
  if ((await workers(removed)) > 0) throw new Error("the worker is still there");
  await playOn([removed], 3);
  await flawless(stage, [removed]);
}
