// `espalier demo --low-latency` and the player page that it names. The page must show the current
// time, the time at which the picture was encoded, and how far behind live it plays.
import { join } from "node:path";
import { PROGRAMS, Program, until } from "../processes.mjs";

/** How far behind live the page may be, in seconds. Whole segments would take six. */
const BEHIND_S = 4;

export default async function demo(stage, say) {
  const words = "demo --low-latency --headless --peers 2 --duration 10m".split(" ");
  const program = new Program(join(PROGRAMS, "espalier"), words);
  stage.peers.push(program);
  const page = await until("the demo names its player page", () => {
    if (!program.running) throw new Error(program.log);
    return /peers are attached/.test(program.log) && /in a browser: (\S+)/.exec(program.log)?.[1];
  });
  const tab = await stage.tab(page);
  await tab.getByText("Watch and share").click();
  const shown = () =>
    tab.evaluate(() =>
      ["clock", "encoded", "latency"].map((id) => document.getElementById(id).textContent),
    );
  const [now, encoded, behind] = await until("it plays near live", async () => {
    const texts = await shown();
    const seconds = Number(/^([\d.]+) s$/.exec(texts[2])?.[1]);
    return seconds > 0 && seconds < BEHIND_S && texts;
  });
  say(`at ${now} it shows what was encoded at ${encoded}: ${behind} behind live`);
  const [at, from] = [now, encoded].map((time) => Date.parse(`1970-01-01T${time}Z`) / 1_000);
  // Each of the three is rounded. At midnight the clocks are a day apart.
  const apart = (at - from + 86_400) % 86_400;
  if (!(Math.abs(apart - parseFloat(behind)) < 0.25)) throw new Error("the figures do not agree");
}
