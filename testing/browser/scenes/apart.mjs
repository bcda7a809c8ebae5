// Audio and subtitles in playlists of their own, and everything encrypted (AES-128), as in many
// streams. This makes three tracks with a tree each.
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { APART, Origin } from "../origin.mjs";
import { player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

const TRACKS = 3;

/** Returns subtitles with a cue for each second of a quarter of an hour. */
function words() {
  const time = (second) => new Date(second * 1000).toISOString().slice(11, 23);
  const cues = Array.from(
    { length: 900 },
    (_, at) => `${time(at)} --> ${time(at + 1)}\nword ${at}\n`,
  );
  return ["WEBVTT\n", ...cues].join("\n");
}

export default async function apart(stage, say) {
  const directory = await stage.folder();
  await writeFile(join(directory, "key.bin"), randomBytes(16));
  await writeFile(join(directory, "key.txt"), "../key.bin\nkey.bin\n");
  await writeFile(join(directory, "words.vtt"), words());
  const origin = await stage.serve(new Origin(directory, APART));
  await stage.channel("picture-and-sound", origin);
  const tabs = [await player(stage, { fed: "by the CDN" }), await player(stage)];
  await until("all tracks come from the first viewer", async () => {
    const { sources } = await statistics(tabs[1]);
    return sources.length === TRACKS && sources.every(({ source }) => source?.peer);
  });
  const noticed = () =>
    tabs[1].evaluate(() => {
      const video = document.querySelector("video");
      const cues = [...video.textTracks].flatMap((track) => [...(track.cues ?? [])]);
      return { heard: video.webkitAudioDecodedByteCount, read: cues.at(-1)?.text };
    });
  const before = await noticed();
  await playOn(tabs, 15);
  const { heard, read } = await noticed();
  if (heard <= before.heard) throw new Error("there is no sound");
  if (!read?.startsWith("word") || read === before.read)
    throw new Error(`no new subtitles: ${read}`);
  const { fragments, stalls, errors } = await tabs[1].evaluate(() => window.state);
  await stage.compare(fragments, origin);
  if (stalls > 0) throw new Error(`it stalled ${stalls} times: ${errors}`);
  const { bytesFromPeers } = await statistics(tabs[1]);
  say(
    `${fragments.length} fragments as the origin has them, ${bytesFromPeers} bytes from a peer; no stall`,
  );
}
