// Eight viewers join a single one at the same time. All must play, and end up in one tree.
import { ownOrigin } from "../any_player.mjs";
import { LIGHT } from "../origin.mjs";
import { fedBy, flawless, player, playOn, plays, Tally } from "../players.mjs";
import { until } from "../processes.mjs";

const CROWD = 8;
/** In percent, from the crowd's second segment on: three copies for nine viewers. */
const LEAST_OFFLOAD = 66;

export default async function flashCrowd(stage, say) {
  const origin = await ownOrigin(stage, LIGHT);
  await stage.channel("light-crowd", origin);
  const first = await player(stage, { fed: "by the CDN" });
  const crowd = [];
  for (let count = 0; count < CROWD; count++) crowd.push(await stage.tab("about:blank"));
  const start = performance.now();
  await Promise.all(crowd.map((tab) => tab.goto(stage.viewerUri("player"))));
  const opened = performance.now();
  await Promise.all(crowd.map(plays));
  const playing = performance.now();
  const tabs = [first, ...crowd];
  await playOn(tabs, 1);
  const tally = await Tally.start(stage, tabs, origin);
  await playOn(tabs, 6);
  const offload = await tally.offload();
  await until("the CDN feeds only one", async () => {
    const parents = await Promise.all(tabs.map(fedBy));
    return parents.filter((parent) => !parent).length === 1;
  });
  await flawless(stage, tabs, origin);
  const seconds = (to) => ((to - start) / 1000).toFixed(1);
  say(`${CROWD} joined in ${seconds(opened)} s, all play after ${seconds(playing)} s; no stall;`);
  say(`  from then on offload ${offload} %; ${(100 - 100 / tabs.length).toFixed(1)} % is the most`);
  if (offload < LEAST_OFFLOAD) throw new Error("the tree carries too little");
}
