// Each unchanged player plays from the tree in Firefox.
import { anyPlayer, behind, fedByPeers, mpdOf, ownOrigin } from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { flawless } from "../players.mjs";

export default async function anyFirefox(stage, say) {
  const origin = await ownOrigin(stage, dash());
  await stage.channel("any-in-firefox", origin);
  await stage.native();
  const browser = await stage.firefox();
  for (const [player, source] of [
    ["hlsjs", stage.source],
    ["videojs", stage.source],
    ["shaka", mpdOf(stage.source)],
    ["dashjs", mpdOf(stage.source)],
  ]) {
    const options = { browser, source, consent: "receive", settings: behind(player) };
    const tab = await anyPlayer(stage, player, options);
    say(`${player}: ${await fedByPeers(tab)} % from other viewers`);
    await flawless(stage, [tab], origin);
    await tab.context().close();
  }
}
