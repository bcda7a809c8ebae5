// A viewer must leave the tree when its player loads another stream, and when it is paused
// and its buffer is full. It must return as soon as it plays the channel again.
import { fedBy, flawless, honest, idOf, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function leavesPlayer(stage, say) {
  const native = await stage.native();
  const tab = await player(stage);
  const id = await idOf(tab);
  const isMember = async () => {
    const members = await stage.cli("channel", "tree", stage.watched, "--format", "json");
    return JSON.parse(members).some(({ peer }) => peer === id);
  };
  const leaves = async (why) => {
    const start = performance.now();
    await until(`it leaves: ${why}`, async () => !(await isMember()));
    if (await statistics(tab)) throw new Error("it still has a session");
    say(`${why}: out of the tree after ${((performance.now() - start) / 1000).toFixed(1)} s`);
  };
  const returns = () => until("it is back", async () => (await fedBy(tab)) === native.id);
  const load = (uri) => tab.evaluate((uri) => window.hls.loadSource(uri), uri);

  await load(stage.origin.playlist("another"));
  await leaves("it loads another stream");
  await playOn([tab], 2);
  await load(stage.source);
  await returns();
  await playOn([tab], 2);
  await flawless(stage, [tab]);

  await tab.evaluate(() => document.querySelector("video").pause());
  // hls.js may go on until it has 60 MB or 600 s.
  const isFull = () => window.hls.mainForwardBufferInfo.len >= window.hls.maxBufferLength;
  await until("its buffer is full", () => tab.evaluate(isFull), 660);
  await leaves("it is paused");
  await tab.evaluate(() => document.querySelector("video").play());
  await returns();
  await playOn([tab], 2);
  await honest(stage, say);
}
