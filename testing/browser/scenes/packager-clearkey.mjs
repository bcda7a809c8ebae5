// Shaka Packager encrypts a stream (CENC). Two DASH players share it and decrypt it with ClearKey:
// in a channel whose origin is the HLS playlist of the same files, and in one with the MPD.
import { randomBytes } from "node:crypto";
import { anyPlayer, copiesFromCdn, fedByPeers, mpdOf, ownOrigin } from "../any_player.mjs";
import { transport } from "../origin.mjs";
import { flawless } from "../players.mjs";
import { Program } from "../processes.mjs";

export default async function packagerClearKey(stage, say) {
  const id = randomBytes(16);
  const key = randomBytes(16);
  const hex = (bytes) => bytes.toString("hex");
  for (const [name, template, input] of [
    ["playlist", "$Number$", "udp://127.0.0.1:7001"],
    ["mpd", "$Time$", "udp://127.0.0.1:7002"],
  ]) {
    const streams = ["video", "audio"].map(
      (kind) =>
        `in=${input},stream=${kind},init_segment=${kind}.mp4,` +
        `segment_template=${kind}-${template}.m4s,playlist_name=${kind}.m3u8`,
    );
    const options =
      "--segment_duration 2 --time_shift_buffer_depth 30 --suggested_presentation_delay 6 " +
      "--preserved_segments_outside_live_window 1000 --minimum_update_period 2 --mpd_output live.mpd " +
      "--hls_master_playlist_output master.m3u8 --hls_playlist_type LIVE --io_block_size 10000 " +
      `--clear_lead 0 --enable_raw_key_encryption --keys key_id=${hex(id)}:key=${hex(key)}`;
    const beside = (cwd) => {
      const words = [...streams, ...options.split(" ")];
      stage.peers.push(new Program(process.env.ESPALIER_PACKAGER, words, { cwd }));
    };
    const stream = { playlist: "master.m3u8", watched: "video.m3u8", words: transport(input) };
    const origin = await ownOrigin(stage, stream, beside);
    const mpd = { playlist: (channel) => mpdOf(origin.playlist(channel)) };
    await stage.channel(`packager-${name}`, name === "mpd" ? mpd : origin);
    const source = mpdOf(stage.source);
    const clearKeys = { [hex(id)]: hex(key) };
    const clearkeys = { [id.toString("base64url")]: key.toString("base64url") };
    await stage.native();
    const tabs = [
      await anyPlayer(stage, "shaka", { source, settings: JSON.stringify({ drm: { clearKeys } }) }),
      await anyPlayer(stage, "dashjs", { source, keys: JSON.stringify(clearkeys) }),
    ];
    await Promise.all(tabs.map(fedByPeers));
    say(`${name}: ${await copiesFromCdn(stage, origin, tabs, 1.4)} copies for three viewers`);
    for (const tab of tabs)
      if (!(await tab.evaluate(() => document.querySelector("video").mediaKeys !== null)))
        throw new Error("it has played without a key");
    await flawless(stage, tabs, origin);
    await stage.tidy();
  }
}
