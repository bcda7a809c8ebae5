// Channels whose origin is an MPD, in the forms that ffmpeg writes.
import { symlinkSync } from "node:fs";
import {
  anyPlayer,
  behind,
  copiesFromCdn,
  fedByPeers,
  mpdOf,
  ownOrigin,
  says,
} from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { flawless } from "../players.mjs";

const FORMS = {
  duration: ["dashjs", "-use_timeline 0"],
  time: ["shaka", "-media_seg_name chunk-$RepresentationID$-$Time$.m4s"],
};

/** By default, dash.js falls further behind with each stall, until the tree is early enough for it. */
const STAYS_NEAR_LIVE = JSON.stringify({
  streaming: { liveCatchup: { enabled: true, maxDrift: 1 } },
});

/** ffmpeg lists the first audio segment with the time 0, but names its file after a negative one. */
const nameAsListed = (directory) => symlinkSync("chunk-1--1024.m4s", `${directory}/chunk-1-0.m4s`);

export default async function anyMpd(stage, say) {
  for (const [name, [player, form]] of Object.entries(FORMS)) {
    const origin = await ownOrigin(stage, dash(form), nameAsListed);
    await stage.channel(`mpd-${name}`, { playlist: (id) => mpdOf(origin.playlist(id)) });
    await stage.native();
    const tab = await anyPlayer(stage, player, { settings: behind(player) });
    await fedByPeers(tab);
    say(`${name}: ${await copiesFromCdn(stage, origin, [tab], 1.4)} copies for two viewers`);
    await flawless(stage, [tab], origin);
    if (name === "duration") {
      // At the suggested latency it requests each segment just when it needs it. On loopback,
      // the tree can still be in time.
      origin.signerDelay = 1_000;
      await tab.context().close();
      const near = await anyPlayer(stage, player, { settings: STAYS_NEAR_LIVE });
      await says(near, "needs its segments before the tree has them");
    }
    await stage.tidy();
  }
}
