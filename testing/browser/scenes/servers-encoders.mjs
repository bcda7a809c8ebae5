// Streamers send what their encoders are set to. Two pages play and share it, or say why they cannot.
import { encoder, mediamtx } from "../media_servers.mjs";
import { until } from "../processes.mjs";
import { guest, says, shows, text } from "../watching.mjs";

/**
 * OBS's default. At half this rate, ffmpeg packs more audio into one MPEG-TS packet than a part lasts.
 * MediaMTX then makes empty parts, on which hls.js stalls with or without Espalier.
 */
const AUDIO = "-ac 2 -b:a 160k";

/** ffmpeg's options, and what the page says if it cannot play. Debian's Chromium has no decoder for HEVC. */
const ENCODERS = {
  "obs-defaults": ["-g 200 -bf 2"],
  "no-sound": ["-g 50 -an"],
  "only-sound": ["-vn"],
  "two-languages": ["-g 50 -map 0 -map 1 -map 1"],
  hevc: ["-g 50 -c:v libx265 -x265-params log-level=none", /H\.264/],
};

export default async function encoders(stage, say) {
  for (const [name, [options, notice]] of Object.entries(ENCODERS)) {
    const { srt, source } = await mediamtx(stage);
    const sender = (await encoder(stage, undefined, `${AUDIO} ${options}`))(srt);
    await stage.channel(name, { playlist: () => source }, "--public");
    const link = `${stage.endpoint}/watch/${name}`;
    // A page that cannot play offers no choice.
    const open = () => (notice ? stage.tab(link) : guest(stage, link));
    const tabs = [await open(), await open()];
    const all = (id) => Promise.all(tabs.map((tab) => text(tab, id)));
    await Promise.all(tabs.map((tab) => (notice ? says(tab, notice) : shows(tab))));
    if (!notice)
      await until(`${name}: a page has a third of its bytes from the other`, async () =>
        (await all("saved")).some((percent) => parseFloat(percent) > 33),
      );
    say(
      `${name}: saved ${await all("saved")}; ${await all("latency")} behind live; ${await all("stalls")} stalls`,
    );
    for (const tab of tabs) await tab.close();
    await sender.end();
  }
}
