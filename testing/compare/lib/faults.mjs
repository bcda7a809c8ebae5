// Finds what makes a run's figures worthless. A broken page usually plays on from the CDN, so it
// would otherwise look like a system that shares badly.

/** A page that is short of CPU time loads slowly. */
const LOAD_TIMEOUT_MS = 90_000;
const LONGEST_MESSAGE = 200;

/** A page did not work, so the comparison has no result. */
export class PageFault extends Error {}

/**
 * Loads a viewer's page and starts its player. From then on, uncaught exceptions, unhandled
 * rejections and crashes are added to `errors`.
 */
export async function startWatching(page, url, options, errors) {
  const note = (error) => errors.push(String(error?.message ?? error).slice(0, LONGEST_MESSAGE));
  page.on("pageerror", note).on("error", note);
  await page.goto(url, { timeout: LOAD_TIMEOUT_MS });
  if (!(await page.evaluate(() => window.isSecureContext)))
    throw new PageFault(`${url} is no secure context, so it lacks WebCrypto and service workers`);
  try {
    await page.evaluate((settings) => window.watch(settings), options);
  } catch (cause) {
    const reasons = [...errors, cause.message].join("; ");
    throw new PageFault(`the player of ${url} did not start: ${reasons}`, { cause });
  }
}

const errorsOf = ({ errors }) => errors.map((error) => `a page had an error: ${error}`);

function faultsOfVisit(visit) {
  const faults = errorsOf(visit);
  if (visit.last.firstFrame === undefined) faults.push("a page showed no frame");
  if (visit.last.wrongFragments > 0) faults.push("a player got other bytes than the origin's");
  return faults;
}

/** Returns a sentence for each kind of fault in a run. */
export function faultsOf({ scene, system, run, viewers, visits }) {
  const faults = visits ? visits.flatMap(faultsOfVisit) : viewers.flatMap(errorsOf);
  return [...new Set(faults)].map((fault) => `${scene}, ${system}, seed ${run}: ${fault}`);
}

/** Throws a `PageFault` if any of the runs has faults. */
export function checkRecords(records) {
  const faults = records.flatMap(faultsOf);
  if (faults.length > 0)
    throw new PageFault(["these runs' figures are not valid:", ...faults].join("\n  "));
}
