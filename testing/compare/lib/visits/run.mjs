// Plays a scene of short visits with one system, and records what was measured. Each home keeps its
// browser, but each visitor is new to the site: no cache, no storage and no service worker.
import { startWatching } from "../faults.mjs";
import { Processor } from "../processor.mjs";
import { scenes } from "../scenes.mjs";
import { Viewers } from "../viewers.mjs";
import { wait } from "../wait.mjs";
import { drawSchedule } from "./schedule.mjs";

const USUAL_WISHES = { viewers: 8, seconds: 120, visit: 60, apart: 2 };
/** A crowd of new browsers is busy for about this long. */
const SETTLE_SECONDS = 6;

/** Opens the page in a home's browser, watches for some seconds, and closes the tab. */
async function visit({ id, browser, line }, seconds, { origin, url, options, visitors }) {
  const visitor = crypto.randomUUID();
  const playlist = visitors.haveSignedUrls ? origin.signedPlaylist(visitor) : options.playlist;
  const errors = [];
  const joined = Date.now();
  const context = await browser.createBrowserContext();
  if (visitors.haveCookie)
    await context.setCookie({ name: "viewer", value: visitor, domain: new URL(url).hostname });
  const page = await context.newPage();
  await startWatching(page, url, { ...options, playlist }, errors);
  await wait(seconds);
  const last = await page.evaluate(() => window.look());
  await context.close();
  last.wrongFragments = await origin.countWrong(last.fragments);
  return { home: id, line, joined, seconds, errors, last };
}

async function visitInTurn(home, { starts, lengths }, site) {
  await wait(starts);
  await home.quota?.limit(site.cores);
  const visits = [];
  for (const seconds of lengths) visits.push(await visit(home, seconds, site));
  return visits;
}

/** Takes the same arguments as `play`. */
export async function playVisits({ system, scene, run, wishes: own, cores, origin, directory }) {
  const { lines, visitors } = scenes[scene];
  const wishes = { ...USUAL_WISHES, ...own };
  const playlist = visitors.haveSignedUrls ? origin.signedPlaylist("signer") : origin.playlist;
  const running = await system.start({ origin, playlist, directory, natives: { count: 0 } });
  const url = `${origin.uri}/${system.page}`;
  const site = { origin, url, options: running.options, visitors, cores };
  const homes = new Viewers({ origin, lines, cores });
  const processor = new Processor();
  try {
    await homes.prepare(wishes.viewers);
    await Promise.all(homes.all.map(({ context }) => context.close()));
    await wait(SETTLE_SECONDS);
    await origin.countAnew();
    await processor.start({ ...origin.processes, ...running.processes });
    const began = Date.now();
    const schedule = drawSchedule(wishes, run);
    const visits = await Promise.all(
      homes.all.map((home, number) => visitInTurn(home, schedule[number], site)),
    );
    return {
      ...{ system: system.name, scene, run, wishes, cores, stream: origin.stream },
      ...{ began, ended: Date.now(), visits: visits.flat() },
      processor: await processor.end(),
      cdn: await origin.counts(),
      explanation: await running.explain?.(),
    };
  } finally {
    processor.stop();
    await homes.close();
    await running.end();
  }
}
