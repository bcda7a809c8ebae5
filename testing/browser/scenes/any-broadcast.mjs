// dash.js and Shaka Player share a broadcaster's MPD with a native peer through an ad break, each beside
// the same player alone.
import assert from "node:assert/strict";
import { basename } from "node:path";
import { anyPlayer } from "../any_player.mjs";
import { BroadcastOrigin } from "../broadcast_origin.mjs";
import { until } from "../processes.mjs";

/** The seconds of the stream that are compared. */
const FROM = 42;
const TO = 80;

export default async function broadcast(stage, say) {
  const origin = new BroadcastOrigin();
  await origin.start(stage);
  for (const player of ["dashjs", "shaka"]) {
    origin.begin();
    await stage.channel(player, origin);
    const native = await stage.native();
    const source = origin.playlist(`${player}-alone`);
    const tabs = await Promise.all([
      anyPlayer(stage, player),
      anyPlayer(stage, player, { source, alone: "" }),
    ]);
    await until("the programme goes on", () => origin.seconds > TO + 6);
    const [shared, alone] = await Promise.all(tabs.map((tab) => tab.evaluate(() => window.state)));
    const of = (channel) => origin.requests.filter((request) => request.channel === channel);
    const expected = of(`${player}-alone`).filter(({ at }) => at > FROM && at < TO);
    const names = new Set(expected.map((segment) => segment.name));
    const sum = (requests) => requests.reduce((bytes, request) => bytes + request.bytes, 0);
    const offload =
      100 - (50 * sum(of(player).filter((request) => names.has(request.name)))) / sum(expected);
    say(
      `${player}: offload ${offload.toFixed(1)} % of 50, ${shared.stalls} stalls (alone ${alone.stalls})`,
    );
    const played = ({ fragments }) =>
      fragments
        .map((fragment) => basename(fragment.uri))
        .filter((name) => names.has(name))
        .sort();
    assert.ok(names.has("ad0-5.m4s") && names.has("tv0-35.m4s"));
    assert.deepEqual(played(shared), played(alone));
    await stage.compare(shared.fragments, origin);
    assert.ok(shared.stalls <= alone.stalls && offload >= 45);
    await Promise.all([native.end(), ...tabs.map((tab) => tab.close())]);
  }
}
