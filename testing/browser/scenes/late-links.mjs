// Viewers two seconds behind live, whose links to others take long to open, must play on meanwhile.
// Each begins further behind live, so that it keeps a reserve until it is in the tree.
import { flawless, player, playOn, statistics } from "../players.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { until } from "../processes.mjs";

const LATE_MS = 5_000;
/** The least that a player may have buffered before its links are open, in seconds. */
const RESERVE_S = 0.8;
/** How far behind live a player may be in the end, in seconds. */
const BEHIND_S = 2.6;

/** Records the shortest buffer of a player from now on. */
const watchBuffer = () => {
  window.shortest = Infinity;
  window.setInterval(() => {
    const { len } = window.hls.mainForwardBufferInfo ?? { len: 0 };
    window.shortest = Math.min(window.shortest, len);
  }, 50);
};

export default async function lateLinks(stage, say) {
  const origin = await stage.serve(new OriginInParts());
  await stage.channel("late-links-in-parts", origin);
  await player(stage, { fed: "by the CDN" });
  const tabs = [];
  for (let count = 0; count < 2; count++) {
    const tab = await player(stage, { fed: "by anyone", late: LATE_MS });
    await tab.evaluate(watchBuffer);
    tabs.push(tab);
  }
  for (const tab of tabs)
    await until("its links open", async () => (await statistics(tab))?.linksOpened > 0);
  const buffers = await Promise.all(tabs.map((tab) => tab.evaluate("window.shortest")));
  say(`shortest buffer: ${buffers.map((seconds) => `${seconds.toFixed(1)} s`).join(", ")}`);
  if (buffers.some((seconds) => seconds < RESERVE_S)) throw new Error("no reserve was left");
  await playOn(tabs, 12);
  await until("they have caught up", async () => {
    const latencies = await Promise.all(tabs.map((tab) => tab.evaluate("window.hls.latency")));
    return latencies.every((latency) => latency < BEHIND_S);
  });
  await flawless(stage, tabs, origin);
}
