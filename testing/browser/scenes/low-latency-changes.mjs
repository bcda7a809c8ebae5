// Viewers near live change the rendition, leave the tree and return, all without a stall. A page
// that does not want low latency gets the same stream in whole segments.
import { flawless, player, playOn, statistics } from "../players.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { until } from "../processes.mjs";

/** The renditions in kbit/s, the lower one first, as hls.js sorts them. */
const RATES = [300, 700];
/** The parts of a segment after which each viewer leaves the tree. */
const MOMENTS = [
  [0, 2],
  [1, 3],
];

const newest = (tab) => tab.evaluate(() => window.state.fragments.at(-1)?.uri ?? "");

/** Waits until a viewer gets nothing but the parts of one rendition from the tree. */
const takesParts = (tab, level) =>
  until(`it takes the parts of rendition ${level}`, async () => {
    const { sources } = (await statistics(tab)) ?? { sources: [] };
    const [first] = sources;
    const isThere = first?.source !== undefined && first.track.endsWith("-parts");
    return sources.length === 1 && isThere && (await newest(tab)).includes(`/${level}/`);
  });

export default async function lowLatencyChanges(stage, say) {
  const origin = await stage.serve(new OriginInParts(RATES));
  await stage.channel("changes-in-parts", origin);
  const tabs = [];
  for (const [index] of MOMENTS.entries())
    tabs.push(await player(stage, { fed: index === 0 ? "by the CDN" : "by a peer" }));
  const change = async (level) => {
    for (const tab of tabs) {
      await tab.evaluate((level) => (window.hls.loadLevel = level), level);
      await takesParts(tab, level);
    }
    await playOn(tabs, 8);
  };
  for (const level of [1, 0, 1]) await change(level);
  await flawless(stage, tabs, origin);
  say("three changes of rendition, no stall");

  const leave = async (tab, part) => {
    await until(`part ${part}`, async () => (await newest(tab)).endsWith(`.${part}.m4s`));
    await tab.evaluate(() => window.player.setConsent("off"));
    await playOn([tab], 8);
    if (await statistics(tab)) throw new Error("it is still in the tree");
    await tab.evaluate(() => window.player.setConsent("share"));
    await takesParts(tab, 1);
    await playOn([tab], 8);
  };
  await Promise.all(
    tabs.map(async (tab, index) => {
      for (const part of MOMENTS[index]) await leave(tab, part);
    }),
  );
  await flawless(stage, tabs, origin);
  const latencies = await Promise.all(tabs.map((tab) => tab.evaluate("window.hls.latency")));
  const behind = latencies.map((seconds) => `${seconds.toFixed(1)} s`).join(", ");
  say(`each left the tree twice and returned, no stall; ${behind} behind live`);

  const other = await player(stage, { fed: "by anyone", whole: "" });
  await until("it takes whole segments", async () => {
    const { sources } = (await statistics(other)) ?? { sources: [] };
    return sources.length > 0 && sources.every(({ track }) => !track.endsWith("-parts"));
  });
  await playOn([other], 4);
  const { fragments } = await other.evaluate(() => window.state);
  const parts = fragments.filter(({ uri }) => /\d+\.\d\.m4s$/.test(uri));
  if (parts.length > 0) throw new Error(`it asked for parts: ${parts[0].uri}`);
  await flawless(stage, [other], origin);
}
