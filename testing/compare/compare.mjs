// Plays scenes with each system in turn, stores a record of every run, and prints
// the figures. See README.md.
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { enter } from "../../testing/browser/namespaces.mjs";
import { PUBLIC_HUB, makePublicHub } from "../../testing/browser/network.mjs";
import { coresForPlainPlayer } from "./lib/calibration.mjs";
import { CpuQuota, NoQuota } from "./lib/cpu_quota.mjs";
import { PageFault, checkRecords, faultsOf } from "./lib/faults.mjs";
import { WrongOption, checkPrograms, optionsFrom } from "./lib/options.mjs";
import { Origin } from "./lib/origin.mjs";
import { play } from "./lib/run.mjs";
import { scenes, streamOf } from "./lib/scenes.mjs";
import { System } from "./lib/system.mjs";
import { report, table } from "./lib/table.mjs";
import { playVisits } from "./lib/visits/run.mjs";

/** Makes one stream at a time, because each one costs processor time. */
class Streams {
  #made = 0;

  constructor(directory) {
    this.directory = directory;
    this.pages = join(directory, "pages");
  }

  /** Returns the origin of a stream. If another stream runs, it ends first. */
  async get(stream) {
    if (this.origin && isDeepStrictEqual(this.origin.stream, stream)) return this.origin;
    await this.end();
    const live = join(this.directory, `live${this.#made++}`);
    this.origin = new Origin({ live, pages: this.pages, host: PUBLIC_HUB, stream });
    await this.origin.start();
    return this.origin;
  }

  async end() {
    await this.origin?.end();
    if (this.origin) await rm(this.origin.live, { recursive: true, force: true });
    this.origin = undefined;
  }
}

/** Plays a scene once with one system, stores the record, and prints its row and its faults. */
async function measure(round, system, results, records) {
  const playScene = scenes[round.scene].visitors ? playVisits : play;
  const record = await playScene({ ...round, system });
  const name = `${round.scene}-${system.name.replace(":", "-")}-${record.began}.json`;
  await writeFile(join(results, name), JSON.stringify(record));
  records.push(record);
  console.log(table([record], records).split("\n").at(-1));
  for (const fault of faultsOf(record)) console.error(`fault: ${fault}`);
}

async function compare(directory, options) {
  const { runs, seed, rate, wishes, results } = options;
  const systems = await Promise.all(options.systems.map((name) => System.load(name)));
  checkPrograms(options);
  if (wishes.cpu) await CpuQuota.check();
  await makePublicHub();
  const streams = new Streams(directory);
  await mkdir(streams.pages);
  for (const system of systems) await system.publish(streams.pages);
  const records = [];
  try {
    for (let run = seed; run < seed + runs; run++)
      for (const scene of options.scenes) {
        const origin = await streams.get(streamOf(scene, rate));
        const cores = wishes.cpu && wishes.cpu * (await coresForPlainPlayer(scene, origin));
        const round = { scene, run, wishes, cores, origin, directory };
        for (const system of systems) await measure(round, system, results, records);
      }
  } finally {
    await streams.end();
  }
  return records;
}

async function main() {
  const options = optionsFrom(process.argv.slice(2));
  if (!(await enter())) return;
  await mkdir(options.results, { recursive: true });
  const directory = await mkdtemp(join(tmpdir(), "espalier-compare-"));
  try {
    const records = await compare(directory, options);
    console.log(`\n${report(records)}`);
    checkRecords(records);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

try {
  await main();
} catch (error) {
  if (![WrongOption, PageFault, NoQuota].some((kind) => error instanceof kind)) throw error;
  console.error(`error: ${error.message}`);
  process.exitCode = error instanceof WrongOption ? 2 : 1;
}
