// Plays a scene with one system, and records what was measured.
import { SEGMENT_SECONDS } from "./origin.mjs";
import { Processor } from "./processor.mjs";
import { randomFrom } from "./random.mjs";
import { scenes } from "./scenes.mjs";
import { Viewers } from "./viewers.mjs";
import { wait } from "./wait.mjs";

const LOOK_SECONDS = 5;
/** A new browser is busy for about this long. */
const SETTLE_SECONDS = 3;

/** Takes samples every few seconds, and at the moments that a scene names. */
class Looks {
  all = [];

  constructor(look) {
    this.look = look;
    this.timer = setInterval(() => void this.note(), LOOK_SECONDS * 1000);
  }

  async note(name) {
    const at = Date.now();
    this.all.push({ name, at, ...(await this.look()) });
  }

  /**
   * Takes the last sample. Segments arrive at once but are played gradually. So this sample
   * is at the same phase of a segment as the first one of the steady part, and the same
   * amount is buffered in both.
   */
  async end() {
    if (this.all.some(({ name }) => name === "end")) return;
    const passed = (Date.now() - this.all.find(({ name }) => name === "steady").at) / 1000;
    await wait(Math.ceil(passed / SEGMENT_SECONDS) * SEGMENT_SECONDS - passed);
    clearInterval(this.timer);
    await this.note("end");
    this.all.sort((a, b) => a.at - b.at);
  }
}

/** Plays a scene. `wishes` are its parameters, and `cores` is the CPU time of each browser. */
export async function play({ system, scene, run, wishes, cores, origin, directory }) {
  const { lines, nativeLines = lines, behind, natives: own = 0, play: act } = scenes[scene];
  const natives = { count: wishes.natives ?? own, lines: nativeLines };
  const running = await system.start({ origin, directory, behind, natives });
  const { options, control, processes = {} } = running;
  const viewers = new Viewers({ origin, page: system.page, options, lines, cores });
  const processor = new Processor();
  let looks;
  try {
    await viewers.open();
    await origin.countAnew();
    let began;
    const prepare = async (count) => {
      await viewers.prepare(count);
      await wait(SETTLE_SECONDS);
      began = Date.now();
      await processor.start({ ...origin.processes, ...viewers.processes, ...processes });
    };
    looks = new Looks(async () => {
      const [cdn, sights, natives] = await Promise.all([
        origin.counts(),
        viewers.look(),
        running.lookAtNatives?.(),
      ]);
      return { cdn, viewers: { ...sights, ...natives } };
    });
    const moment = (name) => looks.note(name);
    const stage = { viewers, control, prepare, wait, moment, random: randomFrom(run) };
    const found = await act({ ...stage, end: () => looks.end() }, wishes);
    await looks.end();
    for (const { last } of viewers.all)
      if (last) last.wrongFragments = await origin.countWrong(last.fragments);
    return {
      ...{ system: system.name, scene, run, wishes, cores, stream: origin.stream },
      ...{ began, ended: Date.now(), found },
      ...{ processor: await processor.end(), control: control && { ...control.counts() } },
      looks: looks.all,
      natives: running.natives ?? [],
      viewers: viewers.all.map(({ id, group, line, joined, left, errors, last }) => ({
        ...{ id, group, line, joined, left, errors, last },
      })),
      explanation: await running.explain?.(),
    };
  } finally {
    clearInterval(looks?.timer);
    processor.stop();
    await viewers.close();
    await running.end();
  }
}
