// While the origin is full, a page joins before its first segment, and gets that from another viewer.
import { anyPlayer } from "../any_player.mjs";
import { flawless, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function fullOrigin(usual, say) {
  // One viewer fills this origin.
  const stage = await usual.withNode("limits.origin_capacity_mbps = 1");
  await stage.channel("full-origin");
  const [, { url }] = [await stage.native(), await stage.native()];
  const text = async (url) => (await fetch(url)).text();
  await until("the viewers have five segments", async () => {
    const { counters } = JSON.parse(await text(new URL("/stats", url)));
    return counters.bytes_from_peers + counters.bytes_from_cdn > 2e6;
  });
  await until("the origin is full", async () =>
    /origin_full{.*} 1/.test(await text(`${stage.node.admin}/metrics`)),
  );
  // A full origin answers later than the node.
  const { chromiumTab } = stage;
  stage.chromiumTab = async (...all) => {
    const tab = await chromiumTab.apply(stage, all);
    const answered = tab.waitForEvent("requestfinished", (request) =>
      request.url().includes("/stream?"),
    );
    await tab.route("**/*.m3u8", (route) => answered.then(() => route.continue()));
    tab.downloads = [];
    tab.on("request", (request) => tab.downloads.push(request.url().split("#")[0]));
    return tab;
  };
  for (const [name, open] of Object.entries({
    "the adapter": () => player(stage, { fed: "by anyone" }),
    "the script": () => anyPlayer(stage, "hlsjs"),
  })) {
    const tab = await open();
    await playOn([tab], 2);
    const first = await tab.evaluate("state.fragments[0].uri");
    if (tab.downloads.includes(first)) throw new Error(`${name} has downloaded ${first}`);
    await flawless(stage, [tab]);
    say(`${name} got its first segment from other viewers`);
  }
}
