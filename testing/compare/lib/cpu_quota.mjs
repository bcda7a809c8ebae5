// Limits the CPU time of a browser and all its processes with a control group, of version 1 or 2.
import { existsSync } from "node:fs";
import { mkdir, readFile, rmdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { until } from "../../../testing/browser/processes.mjs";

const ROOT = "/sys/fs/cgroup";

/** A browser that has used its quota waits until the period ends, so the period is short. */
const PERIOD_US = 20_000;
/** The kernel accepts no smaller quota. */
const LEAST_QUOTA_US = 1_000;

const VERSION_1 = {
  /** A group below our own stays within the limits that we have. */
  async parent() {
    const [, own] = /[:,]cpu(?:,[^:]*)?:(.*)/.exec(await readFile("/proc/self/cgroup", "utf8"));
    const below = join(ROOT, "cpu", own);
    return existsSync(below) ? below : join(ROOT, "cpu");
  },
  limit: (quota, period) => ({ "cpu.cfs_period_us": period, "cpu.cfs_quota_us": quota }),
  unlimited: { "cpu.cfs_quota_us": -1 },
};

const VERSION_2 = {
  /** Only the root may have both processes and groups with limits. */
  parent: () => ROOT,
  limit: (quota, period) => ({ "cpu.max": `${quota} ${period}` }),
  unlimited: { "cpu.max": "max" },
};

const VERSION = existsSync(join(ROOT, "cgroup.controllers")) ? VERSION_2 : VERSION_1;

/** This machine or this user cannot limit CPU time. */
export class NoQuota extends Error {}

export class CpuQuota {
  static #made = 0;
  #folder;

  /** Creates a group without members, and without a limit so far. */
  static async create() {
    const quota = new CpuQuota();
    const name = `espalier-compare-${process.pid}-${CpuQuota.#made++}`;
    quota.#folder = join(await VERSION.parent(), name);
    await mkdir(quota.#folder);
    return quota;
  }

  /** Throws `NoQuota` unless a limit can be set. */
  static async check() {
    let quota;
    try {
      quota = await CpuQuota.create();
      await quota.limit(1);
    } catch (cause) {
      const advice = `--cpu needs root and the controller "cpu" in ${ROOT}`;
      throw new NoQuota(`${advice}: ${cause.message}`, { cause });
    } finally {
      await quota?.remove();
    }
  }

  /** The file to which a process writes its id to join. Its later children are members too. */
  get members() {
    return join(this.#folder, "cgroup.procs");
  }

  /** Lets the members together use this many cores, such as 0.25. */
  limit(cores) {
    const period = Math.max(PERIOD_US, Math.ceil(LEAST_QUOTA_US / cores));
    return this.#write(VERSION.limit(Math.round(cores * period), period));
  }

  lift() {
    return this.#write(VERSION.unlimited);
  }

  async #write(settings) {
    for (const [name, value] of Object.entries(settings))
      await writeFile(join(this.#folder, name), String(value));
  }

  /** Removes the group, as soon as its members have ended. */
  remove() {
    return until("a browser's processes have ended", () => rmdir(this.#folder).then(() => true));
  }
}
