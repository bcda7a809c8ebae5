// The operator turns the trees off for browsers, and on again. Viewers must play on from the CDN
// alone, and new ones must stay out of the trees. Native peers are not affected.
import { flawless, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function rolledBack(stage, say) {
  const native = await stage.native();
  const tabs = [await player(stage), await player(stage)];
  const trees = async () =>
    JSON.parse(await stage.cli("channel", "tree", stage.watched, "--format", "json"));
  const start = performance.now();
  await stage.cli("channel", "update", stage.watched, "--rollout", "0");
  for (const tab of tabs)
    await until("it has left the tree", async () => (await statistics(tab)) === undefined);
  await until("only the native peer is left", async () => {
    const peers = (await trees()).map(({ peer }) => peer);
    return peers.length === 1 && peers[0] === native.id;
  });
  say(`out of the trees after ${((performance.now() - start) / 1000).toFixed(1)} s`);
  const newcomer = await player(stage, { fed: "as it comes" });
  await until("the newcomer is told", () =>
    newcomer.evaluate(() => window.state.problem?.includes("not rolled out")),
  );
  // This is 1.5 times as long as a player's buffer lasts.
  await playOn([...tabs, newcomer], 8);
  await flawless(stage, [...tabs, newcomer]);
  await stage.cli("channel", "update", stage.watched, "--rollout", "100");
  await playOn([await player(stage)], 1);
}
