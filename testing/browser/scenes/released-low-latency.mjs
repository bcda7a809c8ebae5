// Native peers of the previous release in the tree of a low-latency channel. They take whole
// segments from viewers that take parts, and must play on.
import { join } from "node:path";
import { segmentsOf, statsOf } from "../native.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { flawless, player, playOn, takesParts } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function releasedLowLatency(stage, say) {
  const origin = await stage.serve(new OriginInParts());
  await stage.channel("released-in-parts", origin);
  const tabs = [await player(stage, { fed: "by the CDN" }), await player(stage)];
  for (const tab of tabs) await until("it takes parts", () => takesParts(tab));
  const program = join(process.env.ESPALIER_RELEASED, "espalier-peer");
  const peers = [await stage.native({ program }), await stage.native({ program })];
  const isFed = async (peer) => {
    const { tracks } = await statsOf(peer);
    return tracks.length > 0 && tracks.every(({ source }) => source && source !== "cdn");
  };
  for (const peer of peers) await until("it is fed by another viewer", () => isFed(peer));

  const before = await Promise.all(peers.map(statsOf));
  await playOn(tabs, 40);
  for (const [index, peer] of peers.entries()) {
    const segments = await segmentsOf(peer, 10);
    const served = [...segments].map(([number, hash]) => ({
      uri: `${origin.uri}/any/${number}.m4s`,
      hash,
    }));
    await stage.compare(served, origin);
    const { counters, playout } = await statsOf(peer);
    const grown = (name) => counters[name] - before[index].counters[name];
    const cdn = grown("bytes_from_cdn");
    const others = grown("bytes_from_peers");
    const stalls = playout.stalls - before[index].playout.stalls;
    say(`peer ${index}: ${segments.size} segments, ${stalls} stalls;`);
    say(`  ${others} bytes from other viewers, ${cdn} from the CDN`);
    if (stalls > 0) throw new Error(`the older peer ${index} stalled`);
    if (others < cdn) throw new Error(`the older peer ${index} reads from the CDN`);
  }
  await flawless(stage, tabs, origin);
}
