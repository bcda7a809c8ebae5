// The CDN answers with status 503 for a while. A root must not ask it more often than a player
// without the tree, and both must play on.
import { honest, player, playOn } from "../players.mjs";

const TROUBLE_MS = 20_000;

export default async function cdnTroubled(stage, say) {
  const { origin, watched } = stage;
  const plain = {
    source: origin.playlist("plain"),
    consent: "off",
    fed: "for the scene to find out",
  };
  const tabs = [await player(stage, { fed: "by the CDN" }), await player(stage, plain)];
  await playOn(tabs, 3);
  for (const channel of [watched, "plain"]) origin.troubled.set(channel, 0);
  await new Promise((resolve) => setTimeout(resolve, TROUBLE_MS));
  const [root, alone] = [watched, "plain"].map((channel) => origin.troubled.get(channel));
  origin.troubled.clear();
  say(
    `in ${TROUBLE_MS / 1000} s of trouble a root asked ${root} times, hls.js alone ${alone} times`,
  );
  await playOn(tabs, 3);
  for (const tab of tabs) await stage.compare(await tab.evaluate(() => window.state.fragments));
  await honest(stage, say);
  if (root > alone) throw new Error("a root asks more often than a player without the tree");
}
