// The node's player page in Firefox. It must join the tree only after the viewer has
// agreed. Without Media Source Extensions it must say that it cannot play, or play
// natively, and not join a tree.
import { until } from "../processes.mjs";

export default async function firefoxPage(stage, say) {
  const native = await stage.native();
  const uri = `${stage.endpoint}/watch/${stage.watched}#token=${stage.node.token}`;
  const text = (tab, id) => tab.evaluate((id) => document.getElementById(id).textContent, id);
  const frames = (tab) =>
    tab.evaluate(() => document.querySelector("#video").getVideoPlaybackQuality().totalVideoFrames);
  // As for users: the page of a node without TLS is not a secure context.
  const tab = await stage.tab(uri, {}, await stage.firefox({ secure: false }));
  await until("it plays", async () => (await frames(tab)) > 30);
  if ((await tab.evaluate(() => window.connections)) > 0)
    throw new Error("it joined a tree before the viewer agreed");
  await tab.evaluate(() => document.querySelector("[value=share]").click());
  await until("bytes from the native peer", async () => {
    const from = await text(tab, "place-words");
    return from.includes(native.id.slice(0, 8)) && (await text(tab, "from-peers")).includes("MB");
  });
  const stalls = await text(tab, "stalls");
  const corrupt = await text(tab, "corrupt");
  say(`${await text(tab, "place-words")} ${stalls} stalls`);
  if (stalls !== "0" || corrupt !== "0") throw new Error("it stalled, or had a corrupt chunk");

  const preferences = { "media.mediasource.enabled": false };
  const bare = await stage.tab(uri, {}, await stage.firefox({ secure: false, preferences }));
  const state = await until("it says what it can do", async () => {
    const state = await text(bare, "state");
    return state.includes("this browser") && state;
  });
  say(`without a media source: ${state}`);
  if (state.includes("alone"))
    await until("it plays by itself", async () => (await frames(bare)) > 30);
  if ((await bare.evaluate(() => window.connections)) > 0) throw new Error("it joined a tree");
}
