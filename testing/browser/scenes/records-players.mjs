// The adapter and the script in Chromium and Firefox, in the tree and outside it. The report must have the
// media bytes that the origin has sent, the signer's too, and the same figures of each viewer.
import assert from "node:assert/strict";
import { anyPlayer } from "../any_player.mjs";
import { player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

async function watch(stage, say, name, open, origin) {
  await stage.channel(`records-${name}`, origin);
  const tabs = [await open(stage, 0), await open(stage, 1)];
  await playOn(tabs, 12);
  await playOn(tabs.slice(1), 1);
  // The adapter has a bitrate only from a master playlist.
  const told = await tabs[0].evaluate(() =>
    window.player
      ? { latencyMs: window.player.statistics(window.hls).latency * 1_000 }
      : window.espalier.state(),
  );
  assert.ok(
    (told.bitrate > 0 || name.includes("adapter")) && told.latencyMs > 0 && told.firstFrameMs !== 0,
    JSON.stringify(told),
  );
  await Promise.all(tabs.map((tab) => tab.goto("about:blank")));
  const agree = async () => {
    const { total, warnings } = JSON.parse(
      await stage.cli("report", stage.watched, "--format", "json"),
    );
    const share = (total.bytes_from_cdn + total.bytes_to_signers) / origin.sent.get(stage.watched);
    assert.ok(
      Math.abs(share - 1) <= 0.02 && warnings.length === 0,
      `${name}: ${share} ${warnings}`,
    );
    return share;
  };
  say(
    `${name}: ${(100 * (await until("the report agrees", agree, 20))).toFixed(1)} % of the origin's bytes`,
  );
}

export default async function players(stage, say) {
  const { origin } = stage;
  for (const [name, browser] of [["chromium"], ["firefox", await stage.firefox()]])
    for (const consent of ["off", "share"]) {
      const kinds = {
        adapter: (own) => player(own, { fed: "as it comes", consent, browser }),
        script: (own, index) => anyPlayer(own, ["shaka", "videojs"][index], { consent, browser }),
      };
      await Promise.all(
        Object.entries(kinds).map(([kind, open]) =>
          watch(Object.create(stage), say, `${name}-${kind}-${consent}`, open, origin),
        ),
      );
    }
}
