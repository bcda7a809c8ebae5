// Six unchanged pages, with HLS and DASH, play the same files from one tree. They come two at a time,
// because a small machine does not carry more.
import {
  anyPlayer,
  copiesFromCdn,
  fedByPeers,
  mpdOf,
  ownOrigin,
  threeSegments,
} from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { flawless } from "../players.mjs";

export default async function anyPlayers(stage, say) {
  const origin = await ownOrigin(stage, { ...dash(), rewrite: threeSegments });
  await stage.channel("both-protocols", origin);
  await stage.native();
  const source = mpdOf(stage.source);
  for (const [forHls, forDash] of [
    ["hlsjs", "dashjs"],
    ["shaka", "videojs"],
    ["videojs", "shaka"],
  ]) {
    const tabs = [await anyPlayer(stage, forHls), await anyPlayer(stage, forDash, { source })];
    await Promise.all(tabs.map(fedByPeers));
    const copies = await copiesFromCdn(stage, origin, tabs, 1.4);
    say(
      `${forHls} with HLS, ${forDash} with DASH and a native peer: ${copies} copies from the CDN`,
    );
    await flawless(stage, tabs, origin);
    await Promise.all(tabs.map((tab) => tab.context().close()));
  }
}
