// The node's own player page plays from the tree with each player of its menu.
import { mpdOf, ownOrigin } from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { until } from "../processes.mjs";
import { choose } from "../watching.mjs";

export default async function pageMenu(stage, say) {
  await stage.channel("menu", await ownOrigin(stage, dash()));
  await stage.native();
  const browser = await stage.launch({ secure: stage.endpoint });
  const uri = `${stage.endpoint}/watch/menu#token=${stage.token}`;
  for (const [label, source] of [
    ["Video.js", stage.source],
    ["Shaka Player", stage.source],
    ["dash.js", mpdOf(stage.source)],
  ]) {
    const tab = await stage.tab(`${uri}&source=${encodeURIComponent(source)}`, {}, browser);
    await choose(tab, "receive");
    const menu = tab.getByLabel("Player", { exact: true });
    await Promise.all([tab.waitForEvent("load"), menu.selectOption({ label })]);
    const frames = () =>
      tab.evaluate(
        () => document.querySelector("video").getVideoPlaybackQuality().totalVideoFrames,
      );
    await until(`${label} plays from the native peer`, async () => {
      return (await tab.locator("#from-peers").textContent()).includes("MB");
    });
    const before = await frames();
    await until("it plays on", async () => (await frames()) > before + 100);
    say(`${label}: ${await tab.locator("#from-peers").textContent()} from other viewers`);
    await tab.locator("#video").press("k");
    await tab.getByRole("button", { name: "Back to live" }).click();
    await tab.getByRole("button", { name: "LIVE", exact: true }).waitFor();
    const refused = tab.log.filter((line) => /Content Security|Error|takes no part/.test(line));
    if (refused.length > 0) throw new Error(refused.join("\n"));
    await tab.context().close();
  }
}
