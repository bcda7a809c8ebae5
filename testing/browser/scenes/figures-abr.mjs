// Compares adaptive players with and without Espalier, each behind a connection that narrows and
// recovers. A native peer has all renditions. RUNS sets the number of runs.
import { setTimeout as sleep } from "node:timers/promises";
import { anyPlayer, mpdOf, ownOrigin, threeSegments } from "../any_player.mjs";
import { player } from "../players.mjs";
import { RUNS, printTable, summary } from "../runs.mjs";

/** The bitrates in kbit/s, by the height of the video. */
const LADDER = { 54: 365, 72: 730, 90: 1100, 108: 2000 };
/** The connection's Mbit/s and the seconds of each phase. */
const PHASES = { wide: [20, 20], narrow: [1.2, 60], recovered: [20, 50] };
const SEGMENT_MS = 2_000;
const VIEWERS = [
  ...["hlsjs alone", "hlsjs script", "hlsjs adapter", "dashjs alone", "dashjs script"],
  ...["videojs alone", "videojs script", "shaka alone", "shaka script"],
];
/**
 * The time from a page's start to its first phase, in ms. Shaka chooses a rendition every 8 s, so its
 * stalls depend on its age at the drop. All pages have the same age, and the runs spread it over those 8 s
 * and over a segment.
 */
const ageIn = (run) => 12_000 + ((run * 2_500) % 8_000);
/** By default, Video.js takes Chromium's rough estimate, which ignores the emulated connection. */
const VIDEOJS = { html5: { vhs: { useNetworkInformationApi: false } } };

const renditions = Object.entries(LADDER).map(([height, kbps], n) => {
  const rates = ["b", "minrate", "maxrate", "bufsize"].map((name) => `-${name}:v:${n} ${kbps}k`);
  return `-map 0:v -s:v:${n} ${(height * 16) / 9}x${height} ${rates.join(" ")}`;
});
const STREAM = {
  playlist: "master.m3u8",
  watched: "media_0.m3u8",
  rewrite: threeSegments,
  words:
    `-re -f lavfi -i color=red:192x108:10 ${renditions.join(" ")} -c:v libx264 -preset ultrafast ` +
    "-tune zerolatency -g 20 -x264-params nal-hrd=cbr -f dash -adaptation_sets id=0,streams=v " +
    `-seg_duration ${SEGMENT_MS / 1_000} -window_size 15 -hls_playlist 1 live.mpd`,
};

/** Runs in the page. Returns the mean bitrate that it shows, and for how long the video stands still. */
async function watch([ladder, seconds]) {
  const video = document.querySelector("video");
  let kbps = 0;
  let stalled = 0;
  for (let look = 0; look < seconds * 4; look++) {
    const before = video.currentTime;
    await new Promise((resolve) => setTimeout(resolve, 250));
    if (video.currentTime === before) stalled += 0.25;
    else kbps += ladder[video.videoHeight] / (seconds * 4);
  }
  return { kbps, stalled };
}

async function open(stage, name) {
  const [library, way] = name.split(" ");
  const { line, browser } = await stage.onLine(PHASES.wide[0]);
  const source = library === "dashjs" ? mpdOf(stage.source) : stage.source;
  const settings = JSON.stringify(
    { videojs: VIDEOJS, hlsjs: { maxLiveSyncPlaybackRate: 1 } }[library] ?? {},
  );
  const options = { browser, source, settings, consent: "receive", fed: "by anyone", [way]: "" };
  // When a player starts within a segment decides when it reloads the playlist, and so how much it buffers.
  await sleep(SEGMENT_MS - (Date.now() % SEGMENT_MS));
  const openedAt = Date.now();
  const tab = await (way === "adapter"
    ? player(stage, options)
    : anyPlayer(stage, library, options));
  return { line, tab, openedAt };
}

/** Returns a viewer's bitrate in each phase and in all, its stalled time, and its share from peers. */
async function measure({ line, tab, openedAt }, age) {
  await sleep(Math.max(0, openedAt + age - Date.now()));
  const phases = [];
  for (const [mbps, seconds] of Object.values(PHASES)) {
    await line.carry(mbps);
    phases.push({ seconds, ...(await tab.evaluate(watch, [LADDER, seconds])) });
  }
  const { fromPeers = 0, fromCdn = 1 } = await tab.evaluate(
    "(window.player ?? window.espalier)?.totals ?? {}",
  );
  const total = (of) => sum(phases.map(of));
  return [
    ...phases.map(({ kbps }) => kbps),
    total(({ kbps, seconds }) => kbps * seconds) / total(({ seconds }) => seconds),
    total(({ stalled }) => stalled),
    (100 * fromPeers) / (fromPeers + fromCdn),
  ];
}

const sum = (values) => values.reduce((all, one) => all + one, 0);

export default async function abr(stage, say) {
  const runs = [];
  for (let run = 0; run < RUNS; run++) {
    await stage.channel(`ladder-${run}`, await ownOrigin(stage, STREAM));
    await stage.native({ upload: "200mbit", tracks: ["v0", "v1", "v2", "v3"] });
    const rows = [];
    for (const name of VIEWERS) rows.push(measure(await open(stage, name), ageIn(run)));
    runs.push(await Promise.all(rows));
    for (const [at, row] of runs[run].entries())
      say(VIEWERS[at], row.map((value) => value.toFixed(1)).join(" "));
    await stage.tidy();
  }
  const columns = [
    ...[...Object.keys(PHASES), "whole run"].map((name) => `${name}, kbit/s`),
    "stalled, s",
    "from peers, %",
  ];
  const body = VIEWERS.map((name, viewer) => [
    name,
    ...columns.map((column, at) =>
      summary(
        runs.map((rows) => rows[viewer][at]),
        Number(column === "stalled, s"),
      ),
    ),
  ]);
  printTable(["player", ...columns], body);
}
