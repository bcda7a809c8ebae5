// The CDN requires a header. The page's own hook for requests must be used for everything that is
// read from the CDN, also by a root.
import { flawless, honest, player, playOn } from "../players.mjs";

export default async function pageHooks(stage, say) {
  stage.origin.locked.set(stage.watched, 0);
  const root = await player(stage, { fed: "by the CDN", session: "7" });
  const child = await player(stage, { session: "8" });
  await playOn([root, child], 4);
  await flawless(stage, [root, child]);
  await honest(stage, say);
  const refused = stage.origin.locked.get(stage.watched);
  say(`${refused} requests were refused`);
  if (refused > 0) throw new Error("something was read without the page's hook");
}
