// Measures the CPU time of what a viewer's page does in Chromium, and this machine's speed:
// node costs/main.mjs [SCENE]. The scene, `visits` by default, chooses the stream and the browser.
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { enter } from "../../../testing/browser/namespaces.mjs";
import { PUBLIC_HUB, makePublicHub } from "../../../testing/browser/network.mjs";
import { Origin } from "../lib/origin.mjs";
import { scenes, streamOf } from "../lib/scenes.mjs";
import { System } from "../lib/system.mjs";
import { Viewers } from "../lib/viewers.mjs";
import { Operations } from "./operations.mjs";
import { LONG_TASK_MS, measurePlayback } from "./playback.mjs";

/** A line without limits, so that no operation waits for the network. */
const LINE = {};

const rounded = (number) => Number(number.toPrecision(3));

function print({ workloadMs, costs, tasks }) {
  console.log("| operation | main thread, µs | other threads, µs |\n| --- | --- | --- |");
  for (const [title, { main, other }] of Object.entries(costs))
    console.log(`| ${title} | ${rounded(main)} | ${rounded(other)} |`);
  console.log(
    `\nWhile it plays, the main thread runs ${rounded(tasks.perSecond)} tasks a second.`,
    `Of those, ${rounded(tasks.longPerSecond)} take at least ${LONG_TASK_MS} ms:`,
    `${rounded(tasks.longMedianMs)} ms in the median, and ${rounded(tasks.longestMs)} at most.`,
  );
  console.log(`The fixed workload takes ${rounded(workloadMs)} ms.`);
}

async function measure(origin, homes) {
  const plain = await System.load("plain");
  await Promise.all([plain.publish(origin.pages), Operations.publish(origin.pages)]);
  await origin.start();
  await homes.prepare(2);
  await Promise.all(homes.all.map(({ context }) => context.close()));
  const browsers = homes.all.map(({ browser }) => browser);
  const { options } = await plain.start({ origin });
  const operations = new Operations();
  await operations.open(browsers, origin);
  const costs = await operations.measure();
  const workloadMs = await operations.timeWorkload();
  const playback = await measurePlayback(browsers[0], `${origin.uri}/${plain.page}`, options);
  return { workloadMs, costs: { ...costs, ...playback.costs }, tasks: playback.tasks };
}

async function main(scene) {
  const directory = await mkdtemp(join(tmpdir(), "espalier-costs-"));
  const pages = join(directory, "pages");
  const live = join(directory, "live");
  const origin = new Origin({ live, pages, host: PUBLIC_HUB, stream: streamOf(scene) });
  const homes = new Viewers({ origin, lines: [LINE] });
  try {
    await Promise.all([makePublicHub(), mkdir(pages)]);
    print(await measure(origin, homes));
  } finally {
    await homes.close();
    await origin.end();
    await rm(directory, { recursive: true, force: true });
  }
}

const [scene = "visits"] = process.argv.slice(2);
if (!Object.hasOwn(scenes, scene)) {
  console.error(`usage: node costs/main.mjs [${Object.keys(scenes).join(" | ")}]`);
  process.exitCode = 2;
} else if (await enter()) await main(scene);
