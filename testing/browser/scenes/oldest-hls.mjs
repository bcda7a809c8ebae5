// The oldest supported version of hls.js must play from the tree too.
import { flawless, player, playOn, statistics } from "../players.mjs";

export default async function oldestHls(stage, say) {
  await stage.native();
  const tab = await player(stage, { hls: "hls.js-1.6" });
  await playOn([tab], 8);
  await flawless(stage, [tab]);
  const version = await tab.evaluate(() => window.hls.constructor.version);
  if (!version.startsWith("1.6.")) throw new Error(`that was ${version}`);
  say(`hls.js ${version}: ${(await statistics(tab)).bytesFromPeers} bytes from a peer, no stall`);
}
