// Measures the unit of `--cpu`: the CPU time that plain hls.js needs to play a scene's stream on
// this machine. A machine's speed drifts, so each round of systems is calibrated anew.
import { Processor } from "./processor.mjs";
import { scenes } from "./scenes.mjs";
import { System } from "./system.mjs";
import { Viewers } from "./viewers.mjs";
import { wait } from "./wait.mjs";

const BROWSERS = 2;
/** By then, the browsers have started and the players have filled their buffers. */
const SETTLE_SECONDS = 6;
/** This is a whole number of segments. */
const SECONDS = 12;

/** Returns the share of a core that one browser needs. */
export async function coresForPlainPlayer(scene, origin) {
  const { lines, behind } = scenes[scene];
  const plain = await System.load("plain");
  await plain.publish(origin.pages);
  const { options } = await plain.start({ origin, behind });
  const { up, down } = lines[0];
  const viewers = new Viewers({ origin, page: plain.page, options, lines: [{ up, down }] });
  const processor = new Processor();
  try {
    await viewers.prepare(BROWSERS);
    for (let count = 0; count < BROWSERS; count++) await viewers.join();
    await wait(SETTLE_SECONDS);
    await processor.start(origin.processes);
    await wait(SECONDS);
    const { browsers } = await processor.end();
    return browsers / BROWSERS / SECONDS;
  } finally {
    processor.stop();
    await viewers.close();
  }
}
