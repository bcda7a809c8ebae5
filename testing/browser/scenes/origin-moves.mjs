// A channel's origin moves to another URL, and the old one disappears. A page that was loaded with
// the old URL must load the new one when its own fails.
import { flawless, honest, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function originMoves(stage, say) {
  const tabs = [await player(stage, { fed: "by the CDN" }), await player(stage)];
  await playOn(tabs, 2);
  await stage.cli("channel", "update", stage.watched, "--origin", stage.origin.playlist("moved"));
  await playOn(tabs, 2);
  stage.origin.closed.add(stage.watched);
  const newest = (tab) => tab.evaluate(() => window.state.fragments.at(-1).uri);
  const follows = (tab) => async () => (await newest(tab)).includes("/live/moved/");
  for (const tab of tabs) await until("it plays segments from the new URL", follows(tab));
  // This is 1.5 times as long as a player's buffer lasts.
  await playOn(tabs, 8);
  await flawless(stage, tabs);
  await honest(stage, say, stage.origin, [stage.watched, "moved"]);
  say("two viewers play on from URLs that their page did not know");
}
