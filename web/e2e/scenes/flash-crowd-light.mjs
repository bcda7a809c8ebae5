// The same crowd with a stream that leaves the processor time to spare. It must end up in one tree.
import { ownOrigin } from "../any_player.mjs";
import { LIGHT } from "../origin.mjs";
import { fedBy, flawless } from "../players.mjs";
import { until } from "../processes.mjs";
import flashCrowd from "./flash-crowd.mjs";

export default async function flashCrowdLight(stage, say) {
  const origin = await ownOrigin(stage, LIGHT);
  await stage.channel("light-crowd", origin);
  const tabs = await flashCrowd(stage, say, origin);
  await until("the CDN feeds only one", async () => {
    const parents = await Promise.all(tabs.map(fedBy));
    return parents.filter((parent) => !parent).length === 1;
  });
  await flawless(stage, tabs, origin);
}
