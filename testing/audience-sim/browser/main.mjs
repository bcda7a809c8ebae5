// The browser of the audience simulator. It runs one task of one page for each input, and answers with
// what the page has done. It has no clock, network or randomness of its own.
import { setImmediate } from "node:timers/promises";
import { Bundle } from "./bundle.mjs";
import { Page } from "./page.mjs";
import { receive, send } from "./pipe.mjs";
import { switchGlobals } from "./window.mjs";

const bundle = new Bundle(process.env.ESPALIER_BUNDLE ?? process.argv[2]);
const pages = new Map();
/** The page whose task is running. */
let current;

Math.random = () => current.random();
Date.now = () => Math.floor(current.loop.now);
process.on("unhandledRejection", (error) => current.fail(error));
process.on("uncaughtException", (error) => current.fail(error));

for (let task = receive(); task; task = receive()) {
  const { page: number, input } = task.message;
  if (input.type === "open") pages.set(number, new Page(task.message, bundle));
  switchGlobals(current?.globals, pages.get(number).globals);
  current = pages.get(number);
  current.run(task.message, task.bytes);
  // A task ends when its promises have settled.
  await setImmediate();
  send(...current.takeOutputs());
  if (input.type === "discard") pages.delete(number);
}
