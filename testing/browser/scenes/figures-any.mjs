// Measures six unchanged pages with the script at 3 Mbit/s: each beside the same page alone, with four
// viewers in a tree, and then all in one tree. The adapter for hls.js is measured for comparison.
import { setTimeout as wait } from "node:timers/promises";
import { anyPlayer, mpdOf, ownOrigin, threeSegments } from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { Tally, playOn, player } from "../players.mjs";

const PAGES = [
  ["hlsjs", "HLS"],
  ["videojs", "HLS"],
  ["videojs", "DASH"],
  ["shaka", "HLS"],
  ["shaka", "DASH"],
  ["dashjs", "DASH"],
];
const VIEWERS = 4;
const STARTS = 3;
const SEGMENT_MS = 2_000;
/** How long a tree has to form, and how long it is measured, in files of sound and picture. */
const FILES = { before: 14, measured: 20 };

const median = (numbers) => numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length / 2)];
const close = (tabs) => Promise.all(tabs.map((tab) => tab.context().close()));

/** Returns how many seconds a page is behind a stream that `began` at this time. */
async function behind(tab, began) {
  const samples = [];
  for (let count = 0; count < 5; count++) {
    const { uri, ahead, now } = await tab.evaluate(() => {
      const { buffered, currentTime } = window.document.querySelector("video");
      const { uri } = window.state.fragments.findLast(({ uri }) => uri.includes("chunk-stream0"));
      return { uri, ahead: buffered.end(buffered.length - 1) - currentTime, now: Date.now() };
    });
    const end = Number(/(\d+)\.m4s/.exec(uri)[1]) * SEGMENT_MS;
    samples.push((now - began - end) / 1000 + ahead);
    await wait(SEGMENT_MS / 5);
  }
  return median(samples);
}

export default async function figuresAny(stage, say) {
  const origin = await ownOrigin(stage, { ...dash("", 2_900), rewrite: threeSegments });
  const mpd = await (await fetch(mpdOf(origin.playlist("start")))).text();
  const began = Date.parse(/availabilityStartTime="(.*?)"/.exec(mpd)[1]);

  /** The distance from live depends on when a player starts, so all start at the same phase. */
  async function open([name, protocol], options) {
    await wait(SEGMENT_MS - ((Date.now() - began - SEGMENT_MS / 4) % SEGMENT_MS));
    if (name === "adapter") return player(stage, { fed: "either way" });
    const source = protocol === "DASH" ? mpdOf(stage.source) : stage.source;
    return anyPlayer(stage, name, { source, ...options });
  }

  async function start(page, options) {
    const tab = await open(page, options);
    const firstFrame = await tab.evaluate(() => window.state.firstFrame);
    const seconds = await behind(tab, began);
    await close([tab]);
    return { firstFrame, seconds };
  }

  async function audience(pages) {
    const tabs = [];
    for (const page of pages) tabs.push(await open(page));
    await playOn(tabs, FILES.before);
    const tally = await Tally.start(stage, tabs, origin);
    await playOn(tabs, FILES.measured);
    const offload = await tally.offload();
    const seconds = median(await Promise.all(tabs.map((tab) => behind(tab, began))));
    const states = await Promise.all(tabs.map((tab) => tab.evaluate(() => window.state)));
    await close(tabs);
    for (const { fragments } of states) await stage.compare(fragments, origin);
    const stalls = states.reduce((sum, state) => sum + state.stalls, 0);
    return `offload ${offload} %, ${stalls} stalls, ${seconds.toFixed(1)} s behind live`;
  }

  for (const page of [["adapter", "HLS"], ...PAGES]) {
    await stage.channel(page.join("-").toLowerCase(), origin);
    say(`${page.join(" with ")}, ${VIEWERS} viewers:`, await audience(Array(VIEWERS).fill(page)));
    if (!PAGES.includes(page)) continue;
    const alone = [];
    const scripted = [];
    for (let count = 0; count < STARTS; count++) {
      alone.push(await start(page, { alone: "" }));
      scripted.push(await start(page));
    }
    const of = (starts, figure, digits) =>
      median(starts.map((start) => start[figure])).toFixed(digits);
    say(
      `  alone ${of(alone, "seconds", 1)} s behind live; first frame after`,
      `${of(scripted, "firstFrame", 0)} ms, alone ${of(alone, "firstFrame", 0)} ms`,
    );
  }
  await stage.channel("all-pages", origin);
  say("all six pages:", await audience(PAGES));
}
