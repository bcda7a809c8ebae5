// Reads the command line of compare.mjs, and says what is wrong with it.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { browserFor } from "./chromium.mjs";
import { PROGRAMS } from "./origin.mjs";
import { scenes } from "./scenes.mjs";

/** The user has to change an option. */
export class WrongOption extends Error {}

const USAGE = `Plays scenes with each system in turn and prints the figures. README.md says what they mean.

  npm run compare                                   every scene with every system: hours
  npm run compare -- --scene hd --system plain --system espalier --runs 3

  --scene NAME               ${Object.keys(scenes).join(", ")}; may be repeated
  --system NAME[:VARIANT]    plain, p2p-media-loader, espalier, espalier-script, floor
  --rate MBIT                the stream's rate, instead of the scene's own
  --cpu MULTIPLE             each browser gets this multiple of the CPU time that plain hls.js needs
  --visit SECONDS            the mean length of a visit, in the scenes "visits"
  --seed N                   the seed of the first run; each further run takes the next
  --runs N  --seconds N  --viewers N  --natives N  --apart SECONDS  --results FOLDER`;

/** The options that are numbers, with the least and the greatest value. */
const NUMBERS = {
  runs: [1, 1000],
  seconds: [1, 86_400],
  viewers: [1, 100],
  natives: [0, 100],
  apart: [0, 3_600],
  rate: [0.5, 100],
  cpu: [1, 1000],
  visit: [10, 86_400],
  seed: [1, 1_000_000],
};
const WHOLE = ["runs", "viewers", "natives", "seed"];

function parse(words) {
  const text = { type: "string" };
  const numbers = Object.fromEntries(Object.keys(NUMBERS).map((name) => [name, text]));
  const results = fileURLToPath(new URL("../results", import.meta.url));
  try {
    return parseArgs({
      args: words,
      options: {
        ...numbers,
        help: { type: "boolean", short: "h" },
        scene: { ...text, multiple: true, default: Object.keys(scenes) },
        system: { ...text, multiple: true, default: ["plain", "p2p-media-loader", "espalier"] },
        results: { ...text, default: results },
      },
    }).values;
  } catch (error) {
    throw new WrongOption(`${error.message} (--help shows all options)`);
  }
}

function number(name, text) {
  const [value, [least, most]] = [Number(text), NUMBERS[name]];
  const kind = WHOLE.includes(name) ? "a whole number" : "a number";
  if (
    text.trim() === "" ||
    !(value >= least && value <= most) ||
    (WHOLE.includes(name) && value % 1)
  )
    throw new WrongOption(`--${name} is ${kind} from ${least} to ${most}, not "${text}"`);
  return value;
}

/** Checks that the programs exist, before a scene starts. */
export function checkPrograms({ scenes: names, systems }) {
  const espalier = systems.some((name) => name.startsWith("espalier"));
  const own = espalier ? ["espalier", "espalier-orchestrator", "espalier-peer"] : [];
  if (names.some((name) => scenes[name].parts)) own.push("espalier");
  const browsers = names.map((name) => browserFor(scenes[name]));
  const missing = [...browsers, ...own.map((name) => join(PROGRAMS, name))].find(
    (file) => !existsSync(file),
  );
  if (missing)
    throw new WrongOption(
      `there is no ${missing}; README.md says how to build the programs, and which variables name them`,
    );
}

/** Returns the options. `wishes` are those that a scene gets. */
export function optionsFrom(words) {
  const { help, scene, system, results, ...texts } = parse(words);
  if (help) {
    console.log(USAGE);
    process.exit();
  }
  const unknown = scene.filter((name) => !(name in scenes));
  if (unknown.length > 0)
    throw new WrongOption(
      `there is no scene ${unknown.join(", ")}, only ${Object.keys(scenes).join(", ")}`,
    );
  const entries = Object.entries(texts).map(([name, text]) => [name, number(name, text)]);
  const { runs = 1, seed = 1, rate, ...wishes } = Object.fromEntries(entries);
  const fixed = scene.filter((name) => scenes[name].rates);
  if (rate !== undefined && fixed.length > 0)
    throw new WrongOption(`--rate is not for ${fixed.join(", ")}, which has several renditions`);
  const homeless = scene.filter((name) => !scenes[name].lines);
  if (wishes.cpu !== undefined && homeless.length > 0)
    throw new WrongOption(`--cpu is not for ${homeless.join(", ")}, whose viewers share browsers`);
  const light = scene.filter((name) => scenes[name].isLight);
  if (wishes.natives > 0 && light.length > 0)
    throw new WrongOption(`--natives is not for ${light.join(", ")}, which has only browsers`);
  return { scenes: scene, systems: system, results, runs, seed, rate, wishes };
}
