// The only node and its signer are killed for ten segments. All viewers must play on. A viewer that
// was opened meanwhile must be in the tree soon after the node is back.
import { fedBy, flawless, idOf, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function nodeKilled(stage, say) {
  const tabs = [
    await player(stage, { fed: "by the CDN" }),
    await player(stage),
    await player(stage),
  ];
  await playOn(tabs, 2);
  const killed = performance.now();
  await stage.node.program.kill();
  const newcomer = await stage.viewer("player");
  await playOn([...tabs, newcomer], 10);
  const away = performance.now() - killed;
  const start = performance.now();
  await stage.node.start();
  const serves = performance.now();
  // If it is the first to reach the node, it becomes the root.
  await until("the newcomer has a parent or a child", async () => {
    const id = await idOf(newcomer);
    const parents = await Promise.all(tabs.map(fedBy));
    return (await fedBy(newcomer)) || (id && parents.includes(id));
  });
  const found = performance.now();
  // This is 1.5 times as long as a player's buffer lasts.
  await playOn([...tabs, newcomer], 8);
  await flawless(stage, [...tabs, newcomer]);
  const seconds = (from, to) => ((to - from) / 1000).toFixed(1);
  say(
    `away for ${(away / 1000).toFixed(1)} s, serves ${seconds(start, serves)} s after its start;`,
  );
  say(`  a viewer that joined meanwhile is linked ${seconds(serves, found)} s later; no stall`);
}
