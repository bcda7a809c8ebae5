// Encrypted segments in fMP4 with clear init sections, as many packagers write them.
import { EncryptedOrigin } from "../encrypted_origin.mjs";
import { flawless, player, playOn, statistics } from "../players.mjs";

export default async function encrypted(stage, say) {
  const origin = await stage.serve(new EncryptedOrigin(await stage.folder()));
  await stage.channel("encrypted-segments", origin);
  const tabs = [await player(stage, { fed: "by the CDN" }), await player(stage)];
  const shown = () => Promise.all(tabs.map((tab) => tab.evaluate("window.played()")));
  // By then the tree has listed several init sections.
  await playOn(tabs, 12);
  const before = await shown();
  await playOn(tabs, 2);
  const after = await shown();
  if (after.some((count, index) => count <= before[index])) throw new Error("no new pictures");
  await flawless(stage, tabs, origin);
  const { bytesFromPeers } = await statistics(tabs[1]);
  say(`14 segments and their init sections, ${bytesFromPeers} bytes from a peer; no stall`);
}
