// Two viewers who upload nothing exceed the CDN's budget of one stream. hls.js must follow the node to
// the lowest rendition.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Origin, RENDITIONS } from "../origin.mjs";
import { flawless, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function budget(stage, say) {
  const origin = await stage.serve(new Origin(await stage.folder(), RENDITIONS));
  const policy = join(await stage.folder(), "policy.toml");
  await writeFile(policy, "max_planned_roots = 1");
  await stage.channel("one-stream", origin, "--policy", policy);
  const options = { consent: "receive", fed: "by anyone" };
  const tabs = [await player(stage, options), await player(stage, options)];
  const isLowered = (tab) => tab.evaluate("hls.autoLevelCapping === 0 && hls.currentLevel === 0");
  const lowered = async () => (await Promise.all(tabs.map(isLowered))).filter(Boolean).length;
  await until("a player shows the lowest rendition", lowered);
  await playOn(tabs, 4);
  if ((await lowered()) === 0) throw new Error("the players have switched up again");
  say(`${await lowered()} of 2 players follow the budget`);
  await flawless(stage, tabs, origin);
}
