// Two renditions in fMP4, and a viewer whose network becomes slow and then fast again. It must
// switch down and back up, and play on. Stalls on the way down are reported but are no failure,
// because hls.js alone stalls too if the rate drops suddenly.
import { Origin, RENDITIONS } from "../origin.mjs";
import { fedBy, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function renditions(stage, say) {
  const origin = await stage.serve(new Origin(await stage.folder(), RENDITIONS));
  await stage.channel("two-renditions", origin);
  await stage.native({ upload: "6mbit" });
  const { line, browser } = await stage.onLine(20);
  const tab = await player(stage, { browser });
  const level = () => tab.evaluate(() => window.hls.levels[window.hls.loadLevel].bitrate);
  const plays = (what, is) => until(what, async () => is(await level()));
  const high = (bitrate) => bitrate > 1e6;
  const low = (bitrate) => bitrate < 1e6;

  await plays("the better rendition", high);
  await playOn([tab], 3);
  const { track } = (await statistics(tab)).sources[0];
  const start = performance.now();
  await line.carry(1.2);
  await plays("the lower rendition", low);
  const down = performance.now();
  await until("it no longer receives the better one", async () => {
    const { sources } = await statistics(tab);
    return sources.every((source) => source.track !== track);
  });
  await playOn([tab], 3);
  await line.carry(20);
  const fast = performance.now();
  await plays("the better rendition again", high);
  const up = performance.now();
  await playOn([tab], 3);
  // The planner may make either of the two viewers the root.
  const sent = async () => (await statistics(tab)).bytesToPeers;
  const before = await sent();
  await until(
    "it shares the stream with the other viewer again",
    async () => (await fedBy(tab)) || (await sent()) > before + 1e6,
  );

  const { fragments, stalls, errors } = await tab.evaluate(() => window.state);
  await stage.compare(fragments, origin);
  const seconds = (from, to) => ((to - from) / 1000).toFixed(1);
  say(`down after ${seconds(start, down)} s, up after ${seconds(fast, up)} s; ${stalls} stalls;`);
  say(`  ${fragments.length} fragments as the origin has them; errors: ${errors}`);
}
