// A viewer near live has no network for ten seconds of the stream. It must return to its distance
// from live.
import { player, playOn, takesParts } from "../players.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { until } from "../processes.mjs";

/** The length of the outage in segments of two seconds. */
const OUTAGE = 5;
/** A viewer that does not return is at least as far behind live as the outage was long. */
const BEHIND_S = 6;

const latency = (tab) => tab.evaluate("window.hls.latency");

export default async function lowLatencyOutage(stage, say) {
  const origin = await stage.serve(new OriginInParts());
  await stage.channel("without-network", origin);
  const tab = await player(stage, { fed: "by the CDN" });
  const alone = await player(stage, { fed: "by nobody", alone: "" });
  await playOn([tab, alone], 8);
  await until("it takes parts", () => takesParts(tab));
  // A player that is late before the outage may have been moved there by its viewer.
  await until("it is at its distance from live", () =>
    tab.evaluate(() => window.hls.latency < window.hls.targetLatency + 0.5),
  );
  for (const one of [tab, alone]) await one.context().setOffline(true);
  const completed = await origin.completed();
  await until("the outage ends", async () => (await origin.completed()) >= completed + OUTAGE);
  for (const one of [tab, alone]) await one.context().setOffline(false);
  await playOn([tab], 8);
  await until("it is near live again", async () => (await latency(tab)) < BEHIND_S);
  await playOn([tab], 8);
  const behind = (await Promise.all([tab, alone].map(latency))).map(
    (seconds) => `${seconds.toFixed(1)} s`,
  );
  say(`${behind[0]} behind live after ${2 * OUTAGE} s without network; hls.js alone: ${behind[1]}`);
}
