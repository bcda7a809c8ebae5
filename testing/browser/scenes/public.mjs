// A channel on demand, without any token: the player page, that page in another site's frame, and the one
// line without attributes beside a site's own service worker.
import assert from "node:assert/strict";
import { anyPlayer, fedByPeers } from "../any_player.mjs";
import { choose, guest, says, share, shows } from "../watching.mjs";

/** A link cannot show another server's stream under the node's name, with or without a valid token. */
async function foreignSourceIsNotPlayed(stage) {
  const foreign = stage.source.replace(/:\d+/, ":8");
  const [channel] = (await stage.cli("channel", "list")).match(/auto-public\S*/);
  const token = (await stage.cli("token", "issue", "--channel", channel, "--ttl", "1h")).trim();
  for (const shown of [token, "x", "public"]) {
    const tab = await stage.tab(
      `${stage.endpoint}/embed/${channel}#token=${shown}&source=${foreign}`,
    );
    // Nothing listens at the foreign URL, so this is the channel's own stream.
    await shows(tab);
    await tab.close();
  }
}

export default async function onDemand(first, say) {
  const stage = await first.withNode(`on_demand.patterns = ["${first.origin.playlist("{name}")}"]`);
  const page = await guest(stage, `${stage.endpoint}/watch/public`);
  await shows(page);

  const site = await stage.tab(stage.viewerUri("frame"), { viewport: { width: 640, height: 460 } });
  const frame = site.frameLocator("iframe");
  await shows(frame);
  await choose(frame, "share");
  await share([page, frame]);
  await site.goto(stage.viewerUri("frame", { channel: ".none" }));
  await says(frame, /no public channel/);

  const source = `${stage.source}?cachebust=1`;
  const own = await anyPlayer(stage, "videojs", {
    channel: "",
    token: "",
    site: "",
    source,
    consent: "receive",
  });
  say(`${await fedByPeers(own)} % from other viewers with the one line`);
  assert.equal((await stage.cli("channel", "list")).match(/auto-public/g).length, 1);
  await Promise.all([page, site].map((tab) => tab.close()));
  await foreignSourceIsNotPlayed(stage);
}
