// A viewer goes back to a time before it joined, pauses, and continues. What is not held must
// come from the CDN through the relay engine, verified. Meanwhile the viewer must still
// receive the live stream.
import { flawless, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

const video = (tab, work) => tab.evaluate(`(${work})(document.querySelector("video"))`);
const plainly = (tab) =>
  tab.evaluate(() => window.player.totals.fromCdn - window.espalier.statistics().bytesFromCdn);

export default async function seek(stage, say) {
  // The signer reads only what is shared, so others must have watched the past.
  const others = [await player(stage, { fed: "by the CDN" }), await player(stage)];
  await playOn(others, 14);
  for (const other of others) await other.context().close();
  await player(stage, { fed: "by the CDN" });
  const tab = await player(stage);
  await playOn([tab], 1);
  const cdn = (await statistics(tab)).bytesFromCdn;
  const plain = await plainly(tab);
  const { from, to } = await video(tab, (element) => {
    const from = element.currentTime;
    element.currentTime = element.seekable.start(0) + 6;
    return { from, to: element.currentTime };
  });
  const at = () => video(tab, (element) => element.currentTime);
  await until("it plays there", async () => (await at()) > to + 3);
  const more = (await statistics(tab)).bytesFromCdn - cdn;

  await video(tab, (element) => element.pause());
  const before = (await statistics(tab)).bytesFromPeers;
  await until("it is fed while it pauses", async () => {
    return (await statistics(tab)).bytesFromPeers > before + 1e6;
  });
  const paused = await at();
  await video(tab, (element) => element.play());
  await until("it continues", async () => (await at()) > paused + 3);
  await flawless(stage, [tab]);
  say(
    `${(from - to).toFixed(0)} s back: ${more} bytes more from the CDN, verified; paused, continued`,
  );
  if (more < 3e5) throw new Error("nothing was fetched");
  if ((await plainly(tab)) > plain) throw new Error("some of it was not read by the relay engine");
}
