// Viewers near live of a stream in parts that is interrupted by advertisements without parts, which
// come from another host.
import { AdsInParts } from "../ads_in_parts.mjs";
import { compareWithPlain, player } from "../players.mjs";

/** How far behind live the players aim to be, in seconds. */
const BEHIND_S = 3;
/**
 * How much of the stream the second viewer gets from the first one, in percent. At each advertisement
 * both change to the tree of whole segments and back, and the CDN feeds both for a while.
 */
const LEAST_SHARE = 10;

/**
 * hls.js 1.7 alone stalls for some five seconds at the first advertisement: it does not load segments
 * without parts while older parts are listed. A viewer must not stall for longer.
 */
async function compareStalls(plain, tabs, say) {
  const stalled = (tab) => tab.evaluate(() => window.stalledMs() / 1_000);
  const [alone, ...others] = await Promise.all([plain, ...tabs].map(stalled));
  const words = others.map((seconds) => `${seconds.toFixed(1)} s`).join(" and ");
  say(`the viewers stalled for ${words}, and hls.js alone for ${alone.toFixed(1)} s`);
  if (Math.max(...others) > alone) throw new Error("a viewer stalled for longer");
}

export default async function lowLatencyAds(stage, say) {
  const origin = await stage.serve(new AdsInParts(await stage.folder()));
  await stage.channel("ads-in-parts", origin);
  const source = origin.playlist("plain");
  const plain = await player(stage, { fed: "by nobody", alone: "", source, behind: BEHIND_S });
  const tabs = [
    await player(stage, { fed: "by the CDN", behind: BEHIND_S }),
    await player(stage, { behind: BEHIND_S }),
  ];
  // Two advertisements are among these.
  const expected = { count: 90, further: 8, least: LEAST_SHARE };
  await compareWithPlain(stage, say, { tabs, plain, origin, ...expected });
  await compareStalls(plain, tabs, say);
}
