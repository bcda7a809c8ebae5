// The signer cuts the segments of a CDN that lists only whole ones. Viewers that have to leave the
// tree must play on from that CDN, although it is further behind live.
import { Tally, player, playOn, takesParts } from "../players.mjs";
import { GrowingOrigin } from "../growing_origin.mjs";
import { until } from "../processes.mjs";

/**
 * The CDN lists a segment of 2 s only when it is complete, so a player may have to wait for the next
 * one. How long a picture may stand still in total after that one is listed, in ms.
 */
const MOST_MS = 3_500;
/** How often it may stand still while it receives `SEGMENTS` segments. */
const MOST_TIMES = 4;
const SEGMENTS = 12;

/**
 * Records from now on how long the picture stands still, and how much of that time the playlist had
 * more than it shows, in ms.
 */
const watchPicture = () => {
  const video = document.getElementById("video");
  window.stands = [];
  let since = performance.now();
  let position = video.currentTime;
  let listed = undefined;
  window.setInterval(() => {
    const now = performance.now();
    if ((window.hls.latestLevelDetails?.edge ?? 0) > position + 0.5) listed ??= now;
    if (video.currentTime === position) return;
    if (now - since > 200) window.stands.push({ ms: now - since, late: now - (listed ?? now) });
    [since, position, listed] = [now, video.currentTime, undefined];
  }, 50);
};

const picture = () => ({
  position: document.getElementById("video").currentTime,
  stands: window.stands,
  errors: window.state.errors,
});

export default async function cutSegments(stage, say) {
  const origin = await stage.serve(new GrowingOrigin());
  const cutting = await stage.withNode("cut_segments = true");
  await cutting.channel("cut", origin);
  const tabs = [];
  for (let count = 0; count < 3; count++) tabs.push(await player(cutting, { fed: "by anyone" }));
  const behind = () => Promise.all(tabs.map((tab) => tab.evaluate("window.hls.latency")));
  for (const tab of tabs) await until("it takes parts", () => takesParts(tab));
  await until("they are near live", async () => (await behind()).every((s) => s < 3));
  say(`in the tree: ${(await behind()).map((s) => s.toFixed(1)).join(", ")} s behind live`);
  const tally = await Tally.start(cutting, tabs, origin);
  await playOn(tabs, 24);
  const offload = await tally.offload();
  say(`offload ${offload} % of 66.7`);
  if (offload < 55) throw new Error("the tree carries too little");
  for (const tab of tabs) {
    await tab.evaluate(watchPicture);
    await tab.evaluate(() => (window.state.errors = []));
    await tab.evaluate(() => window.player.setConsent("off"));
  }
  await playOn(tabs, SEGMENTS);
  if ((await behind()).some((s) => s > 10)) throw new Error("a player has fallen behind");
  say(`from the CDN: ${(await behind()).map((s) => s.toFixed(1)).join(", ")} s behind live`);
  for (const [index, tab] of tabs.entries()) {
    const { position } = await tab.evaluate(picture);
    await until("the picture moves", async () => (await tab.evaluate(picture)).position > position);
    const { stands, errors } = await tab.evaluate(picture);
    const sum = (name) => Math.round(stands.reduce((sum, stand) => sum + stand[name], 0));
    const what = `viewer ${index} stood still ${stands.length} times, for ${sum("ms")} ms,`;
    say(`${what} ${sum("late")} ms of it although more was listed`);
    const fatal = errors.filter((error) => error.includes("fatal"));
    if (sum("late") > MOST_MS || stands.length > MOST_TIMES || fatal.length > 0)
      throw new Error(`viewer ${index} did not play on: ${errors}`);
  }
}
