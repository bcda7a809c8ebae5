// The script on sites with a worker of their own, without the worker's file, with URLs of their own,
// with another stream, and with the browser's own player.
import { anyPlayer, fedByPeers, ownOrigin, says, workers } from "../any_player.mjs";
import { FRAGMENTED } from "../origin.mjs";
import { flawless, playOn } from "../players.mjs";

export default async function anySites(stage, say) {
  await stage.native();
  // The origin has the same files under each name.
  const source = stage.origin.playlist("a-token");
  const site = await anyPlayer(stage, "shaka", { site: "", unreachable: "", source });
  say(`${await fedByPeers(site)} % with the site's worker and a token in the path`);
  await site.evaluate(() => window.espalier.remove());
  const own = await site.evaluate(async () => (await fetch("/own")).text());
  if (own !== "the site's" || (await workers(site)) !== 1) throw new Error("its worker is gone");
  await flawless(stage, [site]);
  await site.context().close();

  const late = await anyPlayer(stage, "shaka", { late: "", worker: "/missing.js" });
  say(`${await fedByPeers(late)} % without a worker, and with the script after the player`);
  await flawless(stage, [late]);
  await late.context().close();

  const without = await anyPlayer(stage, "hlsjs", { worker: "/missing.js", unreachable: "" });
  await says(without, "missing.js cannot be registered");
  await playOn([without], 2);
  await flawless(stage, [without]);
  await without.context().close();

  const origin = await ownOrigin(stage, FRAGMENTED);
  const other = await anyPlayer(stage, "hlsjs", { source: origin.playlist("other") });
  await says(other, "the tree has none of its segments");
  await flawless(stage, [other], origin);
  await other.context().close();

  const native = await anyPlayer(stage, "native");
  await says(native, "the browser plays the stream itself");
  const metrics = await (await fetch(`${stage.node.admin}/metrics`)).text();
  for (const reason of ["native_player", "no_worker", "other_stream"])
    if (!metrics.includes(`bystanders_total{reason="${reason}"}`))
      throw new Error(`${reason} was not counted`);
}
