// Reads a browser's CPU time from /proc, split into its pages' main threads and everything else.
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { processes } from "../lib/processor.mjs";

/** The CPU time in µs of a page's `main` thread, and of the browser's `other` threads. */
export class Cost {
  constructor(main, other) {
    Object.assign(this, { main, other });
  }

  plus({ main, other }) {
    return new Cost(this.main + main, this.other + other);
  }

  minus(cost) {
    return this.plus(cost.times(-1));
  }

  times(factor) {
    return new Cost(this.main * factor, this.other * factor);
  }

  per(count) {
    return this.times(1 / count);
  }
}

const NOTHING = new Cost(0, 0);

/** Returns the id and the CPU time so far of each thread of a process, unless it has just ended. */
function threadsOf(pid) {
  try {
    const isRenderer = readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("--type=renderer");
    return readdirSync(`/proc/${pid}/task`).map((id) => {
      const [nanoseconds] = readFileSync(`/proc/${pid}/task/${id}/schedstat`, "utf8").split(" ");
      const time = Number(nanoseconds) / 1000;
      // A renderer's first thread runs the page.
      return [id, isRenderer && Number(id) === pid ? new Cost(time, 0) : new Cost(0, time)];
    });
  } catch (error) {
    if (!["ENOENT", "ESRCH"].includes(error.code)) throw error;
    // If only one of its threads has ended, the others still count.
    return existsSync(`/proc/${pid}`) ? threadsOf(pid) : [];
  }
}

function threadsOfBrowser(browser) {
  const all = processes();
  const root = browser.process().pid;
  const belongs = (pid) => pid === root || (all.has(pid) && belongs(all.get(pid).parent));
  return new Map(all.keys().filter(belongs).flatMap(threadsOf));
}

function spentSince(before, browser) {
  let total = NOTHING;
  for (const [id, cost] of threadsOfBrowser(browser))
    total = total.plus(cost.minus(before.get(id) ?? NOTHING));
  return total;
}

/** Returns what each of the browsers spends while `work` runs, in the threads that outlast it. */
export async function costsDuring(browsers, work) {
  const before = browsers.map(threadsOfBrowser);
  await work();
  return browsers.map((browser, index) => spentSince(before[index], browser));
}
