// Chromium and Firefox feed each other in one tree. When a parent's tab is closed, its child must
// play on, whichever browser each of them runs in.
import { fedBy, flawless, idOf, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

/** The upload is enough for one child, so that the viewers form a chain. */
const ONE = { upload: 3_000_000 };

export default async function firefoxTogether(stage, say) {
  const browser = await stage.firefox();
  const root = await player(stage, { fed: "by the CDN", ...ONE });
  const below = async (parent, options) => {
    const child = await player(stage, { ...options, ...ONE });
    const id = await idOf(parent);
    await until("the one before feeds it", async () => (await fedBy(child)) === id);
    return child;
  };
  /** Closes the parent's tab, and lets the child play 1.5 times as long as a buffer lasts. */
  const close = async (parent, child) => {
    const id = await idOf(parent);
    await parent.context().close();
    const closed = performance.now();
    await until("another source", async () => (await fedBy(child)) !== id);
    const took = Math.round(performance.now() - closed);
    await playOn([child], 8);
    await flawless(stage, [child]);
    return `${took} ms`;
  };
  const firefox = await below(root, { browser });
  const chromium = await below(firefox, {});
  await playOn([root, firefox, chromium], 3);
  await flawless(stage, [root, firefox, chromium]);
  say("Firefox's tab closed: Chromium left it after", await close(firefox, chromium));
  // Either of the two that are left may become the root.
  const end = await until("they form a chain", async () => {
    if ((await fedBy(chromium)) === (await idOf(root))) return chromium;
    return (await fedBy(root)) === (await idOf(chromium)) && root;
  });
  const last = await below(end, { browser });
  await playOn([last], 2);
  say("Chromium's tab closed: Firefox left it after", await close(end, last));
}
