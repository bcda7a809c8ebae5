// Viewers three seconds behind live get segments in parts from each other. They must play on when
// the tab that feeds them is killed.
import { fedBy, flawless, idOf, player, playOn, takesParts } from "../players.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { until } from "../processes.mjs";

const BEHIND_S = 3;

export default async function lowLatency(stage, say) {
  const origin = await stage.serve(new OriginInParts());
  await stage.channel("in-parts", origin);
  const parent = await player(stage, { fed: "by the CDN", behind: BEHIND_S });
  const others = [];
  for (let count = 0; count < 2; count++) others.push(await player(stage, { behind: BEHIND_S }));
  const tabs = [parent, ...others];
  for (const tab of tabs) await until("it takes parts", () => takesParts(tab));
  await playOn(tabs, 12);
  const listed = await others[0].evaluate(() => {
    const { fragments } = window.state;
    return fragments.slice(-8).map(({ uri }) => uri);
  });
  if (!listed.some((uri) => /\d+\.\d\.m4s/.test(uri))) throw new Error(`no parts: ${listed}`);
  const latencies = await Promise.all(tabs.map((tab) => tab.evaluate("window.hls.latency")));
  say(`behind live: ${latencies.map((latency) => `${latency.toFixed(1)} s`).join(", ")}`);
  const id = await idOf(parent);
  const orphans = [];
  for (const tab of others) if ((await fedBy(tab)) === id) orphans.push(tab);
  if (orphans.length === 0) throw new Error("the first viewer feeds nobody");
  const session = await parent.context().newCDPSession(parent);
  // A crashed page does not answer, not even to this call.
  session.send("Page.crash").catch(() => undefined);
  await until("none is fed by it any more", async () => {
    const sources = await Promise.all(others.map(fedBy));
    return sources.every((source) => source !== id);
  });
  await playOn(others, 24);
  await flawless(stage, others, origin);
  say(`${orphans.length} of ${others.length} lost their parent; 24 parts on, no stall`);
}
