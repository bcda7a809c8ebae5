// Measures what a page with plain hls.js costs: its start, its playback, and its long tasks.
import { quantile } from "../lib/figures.mjs";
import { startWatching } from "../lib/faults.mjs";
import { wait } from "../lib/wait.mjs";
import { costsDuring } from "./cpu_time.mjs";

/** By then, the player has filled its buffer. */
const START_SECONDS = 4;
/** This is a whole number of segments. */
const PLAY_SECONDS = 10;
/** A task of this length delays timers and messages noticeably. */
export const LONG_TASK_MS = 2;

/** Returns the CPU time in ms of each task that the page's main thread runs while it plays. */
async function traceTasks(page) {
  await page.tracing.start({ categories: ["-*", "toplevel"] });
  await wait(PLAY_SECONDS);
  const { traceEvents } = JSON.parse(new TextDecoder().decode(await page.tracing.stop()));
  const threadOf = ({ pid, tid }) => `${pid} ${tid}`;
  const mainThreads = traceEvents
    .filter(({ args }) => args?.name === "CrRendererMain")
    .map(threadOf);
  return traceEvents
    .filter(({ name }) => name === "ThreadControllerImpl::RunTask")
    .filter((event) => mainThreads.includes(threadOf(event)))
    .map(({ tdur = 0 }) => tdur / 1000);
}

function summarize(tasks) {
  const long = tasks.filter((duration) => duration >= LONG_TASK_MS);
  return {
    perSecond: tasks.length / PLAY_SECONDS,
    longPerSecond: long.length / PLAY_SECONDS,
    longMedianMs: quantile(long, 0.5) ?? 0,
    longestMs: quantile(long, 1) ?? 0,
  };
}

/** Plays in a new context of a browser. Returns the `costs` by their titles, and the `tasks`. */
export async function measurePlayback(browser, url, options) {
  const errors = [];
  let page;
  const [load] = await costsDuring([browser], async () => {
    const context = await browser.createBrowserContext();
    page = await context.newPage();
    await startWatching(page, url, options, errors);
  });
  const [start] = await costsDuring([browser], () => wait(START_SECONDS));
  const [playing] = await costsDuring([browser], () => wait(PLAY_SECONDS));
  const tasks = summarize(await traceTasks(page));
  const { playedSeconds } = await page.evaluate(() => window.look());
  await page.browserContext().close();
  if (errors.length > 0 || playedSeconds < 2 * PLAY_SECONDS)
    throw new Error(`the page played for ${playedSeconds} s, with these errors: ${errors}`);
  const perSecond = playing.per(PLAY_SECONDS);
  const costs = {
    "opening a tab and loading the page": load,
    "starting the player, beyond playing": start.minus(perSecond.times(START_SECONDS)),
    "playing, per second": perSecond,
  };
  return { costs, tasks };
}
