// When the adapter loads a stream again, the viewer must keep its language and its subtitles.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ownOrigin } from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

const SUBTITLES = '#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID="s",NAME="English",URI="words.m3u8"\n';

/** Two languages, and subtitles that are off by default. */
const STREAM = {
  ...dash("-map 1:a -adaptation_sets id=0,streams=v_id=1,streams=1_id=2,streams=2", 600),
  rewrite: (playlist) =>
    playlist.includes("STREAM-INF")
      ? playlist.replaceAll("STREAM-INF:", '$&SUBTITLES="s",') + SUBTITLES
      : playlist,
};

function writeSubtitles(directory) {
  const playlist = "#EXTM3U\n#EXT-X-TARGETDURATION:600\n#EXTINF:600,\nwords.vtt\n";
  writeFileSync(join(directory, "words.m3u8"), playlist);
  writeFileSync(join(directory, "words.vtt"), "WEBVTT\n\n00:00.000 --> 10:00.000\nGoal!\n");
}

const selection = (tab) =>
  tab.evaluate(() => ({ audio: window.hls.audioTrack, subtitles: window.hls.subtitleTrack }));

export default async function keptTracks(stage) {
  const origin = await ownOrigin(stage, STREAM, writeSubtitles);
  await stage.channel("languages", origin);
  const tab = await player(stage, { fed: "by the CDN" });
  assert.deepEqual(await selection(tab), { audio: 0, subtitles: -1 });
  await tab.evaluate(() => Object.assign(window.hls, { audioTrack: 1, subtitleTrack: 0 }) && null);

  await stage.cli("channel", "update", stage.watched, "--origin", origin.playlist("moved"));
  await playOn([tab], 2);
  origin.closed.add(stage.watched);
  await until("it plays segments from the new URL", () =>
    tab.evaluate(() => window.state.fragments.at(-1).uri.includes("/live/moved/")),
  );
  await playOn([tab], 2);
  assert.deepEqual(await selection(tab), { audio: 1, subtitles: 0 });
}
