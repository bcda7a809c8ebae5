// Measures the processor time of programs and all their child processes, from /proc.
import { readFileSync, readdirSync } from "node:fs";
import { readFile } from "node:fs/promises";

const TICKS_PER_SECOND = 100;
const INTERVAL_MS = 1_000;

/** Returns nothing if the process has just ended. Asynchronous reads take more processor time. */
function statusOf(pid) {
  try {
    return readFileSync(`/proc/${pid}/stat`, "utf8");
  } catch {
    return undefined;
  }
}

/** Returns the `parent` and the CPU `seconds` of each process, by its id. */
export function processes() {
  const found = new Map();
  for (const name of readdirSync("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const text = statusOf(name);
    if (!text) continue;
    // The process name may contain any character, but the fields after its closing bracket do not.
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
    const seconds = (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
    found.set(Number(name), { parent: Number(fields[1]), seconds });
  }
  return found;
}

/** Returns how long all cores together were busy, in seconds. */
async function busySeconds() {
  const line = (await readFile("/proc/stat", "utf8")).split("\n")[0];
  const [user, nice, system, , , irq, softirq, steal] = line
    .trim()
    .split(/\s+/)
    .slice(1)
    .map(Number);
  return (user + nice + system + irq + softirq + steal) / TICKS_PER_SECOND;
}

export class Processor {
  #groups = new Map();
  #first = new Map();
  #last = new Map();

  /**
   * Starts to measure. `groups` maps names to process ids, which include all child processes. All
   * other child processes of this program count as browsers.
   */
  async start(groups) {
    for (const [name, pid] of Object.entries(groups)) this.#groups.set(pid, name);
    this.busy = await busySeconds();
    this.#sample();
    this.#first = new Map(this.#last);
    // A process that ends between two samples counts with its value in the last one.
    this.timer = setInterval(() => this.#sample(), INTERVAL_MS);
  }

  #sample() {
    const all = processes();
    const groupOf = (pid) => {
      for (let at = pid; at > 1; at = all.get(at)?.parent ?? 0) {
        if (this.#groups.has(at)) return this.#groups.get(at);
        if (at === process.pid) return pid === at ? "harness" : "browsers";
      }
      return undefined;
    };
    for (const [pid, { seconds }] of all) {
      const group = groupOf(pid);
      if (group) this.#last.set(pid, { group, seconds });
    }
  }

  stop() {
    clearInterval(this.timer);
  }

  /** Returns the seconds of each group, and those of all other processes on this machine. */
  async end() {
    this.stop();
    this.#sample();
    const seconds = {};
    for (const [pid, { group, seconds: now }] of this.#last)
      seconds[group] = (seconds[group] ?? 0) + now - (this.#first.get(pid)?.seconds ?? 0);
    const ours = Object.values(seconds).reduce((sum, one) => sum + one, 0);
    return { ...seconds, others: (await busySeconds()) - this.busy - ours };
  }
}
