// A viewer's own address has the channel's bytes at first, and then its own under the same names. The
// adapter and the script must play the viewer's own, and stop receiving the channel's.
import { anyPlayer, fedByPeers } from "../any_player.mjs";
import { PersonalOrigin } from "../personal_origin.mjs";
import { flawless, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function regional(stage, say) {
  const origin = await stage.serve(
    new PersonalOrigin(await stage.folder(), {
      length: 120,
    }),
  );
  await stage.channel("national", origin);
  await stage.native();
  const options = { source: origin.playlist("national", "all"), consent: "receive" };
  const [adapter, script] = [
    await player(stage, options),
    // A library such as pace.js has replaced the constructor of requests.
    await anyPlayer(stage, "hlsjs", { ...options, late: "", replaced: "" }),
  ];
  say(`${await fedByPeers(script)} % from other viewers while the bytes are the same`);
  origin.markFromNow();
  await until("the adapter leaves", async () => (await statistics(adapter)) === undefined);
  await until("the script leaves", () =>
    script.evaluate(() => window.espalier.diagnose().includes("no longer reads")),
  );
  await playOn([adapter, script], 2);
  await flawless(stage, [adapter, script], origin);
}
