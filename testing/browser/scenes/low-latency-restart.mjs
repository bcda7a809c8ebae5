// The packager of a low-latency stream is restarted twice, with its old file names and with new ones.
// It counts from 0 each time. hls.js alone would stop for good. Viewers in a tree must continue near
// live, with parts from each other. So must a page without low latency.
import { player, playOn, takesParts } from "../players.mjs";
import { until } from "../processes.mjs";
import { RestartingOrigin } from "../restarting_origin.mjs";
import { sha256 } from "../stage.mjs";

/** How far behind live a viewer may be afterwards, in seconds. */
const BEHIND_S = 5;

/** Returns the date of the frame that a viewer shows, and whether it plays near live. */
const state = (tab) =>
  tab.evaluate(() => {
    const { playingDate, latency } = window.hls;
    const { played, paused } = document.getElementById("video");
    const seconds =
      played.length > 0 && !paused ? played.end(played.length - 1) - played.start(0) : 0;
    return { date: Number(playingDate), seconds, latency, stalls: window.state.stalls };
  });

const plays = async (tab, restartedAt) => {
  const { date, seconds } = await state(tab);
  return date > restartedAt && seconds > 1;
};

export default async function lowLatencyRestart(stage, say) {
  const origin = await stage.serve(new RestartingOrigin());
  await stage.channel("restarted", origin);
  const tabs = [await player(stage, { fed: "by the CDN" }), await player(stage)];
  for (const tab of tabs) await until("it takes parts", () => takesParts(tab));
  const other = await player(stage, { fed: "by anyone", whole: "" });
  for (const renames of [false, true]) {
    await playOn(tabs, 4);
    const start = performance.now();
    await origin.restart(renames);
    const restartedAt = Date.now();
    for (const [index, tab] of tabs.entries())
      await until(`viewer ${index} plays the new run`, async () => {
        const { latency } = await state(tab);
        const isNear = latency > 0 && latency < BEHIND_S;
        return isNear && (await plays(tab, restartedAt)) && (await takesParts(tab));
      });
    const seconds = ((performance.now() - start) / 1000).toFixed(0);
    const { stalls } = await state(tabs[1]);
    await playOn(tabs, 12);
    await until("the page without low latency plays it", () => plays(other, restartedAt));
    const after = await Promise.all(tabs.map(state));
    if (after[1].stalls > stalls) throw new Error("it stalled again");
    const behind = after.map(({ latency }) => `${latency.toFixed(1)} s`).join(", ");
    say(`${renames ? "new" : "old"} names: played on after ${seconds} s, ${behind} behind live`);
  }
  for (const tab of [...tabs, other])
    for (const { uri, hash } of await tab.evaluate(() => window.state.fragments))
      if (!(await origin.versions(uri)).some((bytes) => sha256(bytes) === hash))
        throw new Error(`the bytes of ${uri} differ from the origin's`);
}
