// The signer cuts the segments of a CDN that lists only whole ones. hls.js requests those, and gets
// them from the parts. Viewers that leave the tree must play on from the CDN.
import { Tally, flawless, player, playOn, takesParts } from "../players.mjs";
import { GrowingOrigin } from "../growing_origin.mjs";
import { until } from "../processes.mjs";

export default async function cutSegments(stage, say) {
  const origin = await stage.serve(new GrowingOrigin());
  const cutting = await stage.withNode("cut_segments = true");
  await cutting.channel("cut", origin);
  const tabs = [];
  for (let count = 0; count < 3; count++) tabs.push(await player(cutting, { fed: "by anyone" }));
  for (const tab of tabs) await until("it takes parts", () => takesParts(tab));
  await playOn(tabs, 3);
  const tally = await Tally.start(cutting, tabs, origin);
  await playOn(tabs, 8);
  const offload = await tally.offload();
  say(`offload ${offload} % of 66.7`);
  if (offload < 55) throw new Error("the tree carries too little");
  for (const tab of tabs) await tab.evaluate(() => window.player.setConsent("off"));
  await playOn(tabs, 6);
  await flawless(stage, tabs, origin);
}
