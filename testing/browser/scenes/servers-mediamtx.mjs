// Pages are opened before the stream. The streamer pauses, restarts, changes the resolution and stops.
// Nobody reloads a page.
import { setTimeout as sleep } from "node:timers/promises";
import { encoder, mediamtx } from "../media_servers.mjs";
import { until } from "../processes.mjs";
import { guest, says, share, shows } from "../watching.mjs";

/** Returns the name of the newest segment, if there is one. */
async function newest(source) {
  const playlist = await (await fetch(source)).text();
  const last = playlist.startsWith("#EXTM3U") && playlist.match(/^[^#\s].*/gm)?.at(-1);
  return last && last.endsWith(".m3u8") ? newest(new URL(last, source)) : last;
}

export default async function interruptions(stage, say, server = mediamtx) {
  const { ingest, source } = await server(stage);
  const senders = { 180: await encoder(stage), 144: await encoder(stage, "256x144") };
  await stage.channel(`${stage.watched}-show`, { playlist: () => source }, "--public");
  const link = `${stage.endpoint}/watch/${stage.watched}`;
  const tabs = [await guest(stage, link), await guest(stage, link)];
  await says(tabs[0], /not begun/);
  const shown = [
    ["the start", 0, 180],
    ["a pause of 12 s", 12, 180],
    ["a restart with another resolution", 1, 144],
  ];
  for (const [what, pause, height] of shown) {
    await sleep(pause * 1000);
    const old = await newest(source);
    const sender = senders[height](ingest);
    await until("a playable playlist", async () => ((await newest(source)) || old) !== old);
    const playable = performance.now();
    await Promise.all(tabs.map((tab) => shows(tab, height)));
    say(
      `after ${what}, both play ${((performance.now() - playable) / 1000).toFixed(1)} s after the playlist`,
    );
    await share(tabs);
    await sender.end();
  }
  await says(tabs[0], /paused|ended/);
}
