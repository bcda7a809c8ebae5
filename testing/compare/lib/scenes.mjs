// What the audiences do. A scene gets a stage: { viewers, control, random, moment(name),
// prepare(count), wait(seconds), end() }. The steady part is the time from the moment "steady" to the
// end of the scene, or until the scene calls `end`. The parameters of a scene are the length of this
// part, the number of viewers, and the seconds between their arrivals. What it returns is recorded.
// A scene with `visitors` has no function of its own: visits/run.mjs plays it.
import { ping, upload } from "./house.mjs";

async function arrive({ viewers, wait, prepare }, count, apart) {
  await prepare(count);
  const joins = [];
  for (let number = 0; number < count; number++) {
    joins.push(viewers.join());
    await wait(apart);
  }
  await Promise.all(joins);
}

async function steady(stage, { seconds = 66, viewers = 8, apart = 0.5 }) {
  await arrive(stage, viewers, apart);
  await stage.wait(16);
  await stage.moment("steady");
  await stage.wait(seconds);
}

const HOME = { up: 3, down: 20 };
/** A router queues 200 ms, and lets no more than 5 ms pass at once. */
const line = (up, down) => ({ up, down, queueMs: 200, burstMs: 5 });
/** Four browsers at 6 Mbit/s are the most that two cores carry, if they do not start at once. */
const hd = (stage, wishes) => steady(stage, { viewers: 4, apart: 3, ...wishes });

const HD = { rate: 6, lines: [line(10, 50)], play: hd };
const WIFI = { ...HD, lines: [{ ...line(10, 50), far: { ms: 20, lost: 0, wifi: true } }] };

/** The scene `hd` with a round trip in ms between viewers, and a loss in percent. */
const far = (ms, percent) => ({
  rate: 6,
  lines: [{ ...line(10, 50), far: { ms, lost: percent / 100 } }],
  play: hd,
});

/** Measures what others in the first viewer's house notice. */
async function house(stage, { seconds = 30, viewers = 1, apart = 3 }) {
  const home = await stage.viewers.openHome();
  const [own] = scenes.house.lines;
  const idle = await ping(home, own, 10);
  await arrive(stage, viewers, apart);
  await stage.wait(30);
  await stage.moment("steady");
  const [before, since] = [await home.sentBytes(), Date.now()];
  const busy = await ping(home, own, seconds);
  const sent = (((await home.sentBytes()) - before) * 8) / 1000 / (Date.now() - since);
  await stage.end();
  const uploaded = await upload(home, own);
  // The last look includes what the viewers noticed of the upload.
  await stage.viewers.look();
  return { idle, busy, sent, upload: uploaded };
}

/** Short visits on mixed uplinks. The `visitors` may have a cookie, or signed URLs. */
const visits = (visitors) => ({
  rate: 0.8,
  isLight: true,
  lines: [4, 0.25, 1, 10, 0.5, 2, 0.25, 1.5].map((up) => line(up, 30)),
  visitors,
});

/** The rate of a stream in Mbit/s, if neither the scene nor the user sets one. */
const RATE = 1.6;

/** Returns what a scene's viewers watch: the renditions' rates in Mbit/s, the lowest first. */
export function streamOf(scene, rate) {
  const { parts = false, isLight = false, rates, rate: own = RATE } = scenes[scene];
  return { parts, isLight, rates: rates ?? [rate ?? own] };
}

export const scenes = {
  steady: {
    play: steady,
  },
  home: {
    lines: [HOME],
    play: steady,
  },
  "low-latency": {
    parts: true,
    behind: 2,
    natives: 4,
    play: (stage, wishes) => steady(stage, { viewers: 4, ...wishes }),
  },
  "low-latency-home": {
    parts: true,
    behind: 2,
    natives: 4,
    lines: [{ up: 5, down: 20 }],
    play: (stage, wishes) => steady(stage, { viewers: 4, ...wishes }),
  },
  "low-latency-slow": {
    parts: true,
    behind: 3,
    natives: 4,
    lines: [HOME],
    play: (stage, wishes) => steady(stage, { viewers: 4, ...wishes }),
  },
  hd: HD,
  "hd-light": { ...HD, isLight: true },
  "hd-slow": {
    rate: 6,
    lines: [line(5, 25)],
    play: hd,
  },
  "hd-parts": {
    rate: 6,
    parts: true,
    behind: 2,
    lines: [line(10, 50)],
    play: hd,
  },
  wired: far(20, 0),
  wifi: WIFI,
  "wifi-light": { ...WIFI, isLight: true },
  "busy-page": {
    rate: 6,
    lines: [{ ...line(10, 50), longTasks: true }],
    play: hd,
  },
  tight: {
    rate: 6,
    lines: [line(10, 50), line(1, 9)],
    play: hd,
  },
  office: {
    lines: [{ ...line(5, 5), isShared: true }],
    async play(stage, wishes) {
      await stage.viewers.openHome();
      await steady(stage, { viewers: 6, apart: 2, ...wishes });
    },
  },
  "hd-near": far(20, 0.1),
  "hd-lossy": far(20, 1),
  "hd-far": far(80, 0.1),
  "hd-far-lossy": far(80, 1),
  ladder: {
    rates: [1.2, 3, 6],
    // A native viewer has no player, and watches what hls.js chooses on its line.
    lines: [
      { ...line(2, 4), watches: 0 },
      { ...line(2, 8), watches: 1 },
      { ...line(10, 50), watches: 2 },
      { ...line(40, 100), watches: 2 },
    ],
    natives: 4,
    play: hd,
  },
  house: {
    rate: 6,
    lines: [line(10, 50)],
    natives: 3,
    nativeLines: [{ ...line(1, 50), serves: false }],
    play: house,
  },
  visits: visits({ haveCookie: true }),
  "visits-no-cookie": visits({}),
  "visits-signed": visits({ haveSignedUrls: true }),
  churn: {
    async play(stage, { seconds = 70, viewers = 8, apart = 0.5 }) {
      await arrive(stage, viewers, apart);
      await stage.wait(10);
      await stage.moment("steady");
      for (let passed = 0; passed < seconds; passed += 10) {
        const { watching } = stage.viewers;
        const leaves = watching[Math.floor(stage.random() * watching.length)];
        await Promise.all([stage.viewers.leave(leaves), stage.viewers.join("later")]);
        await stage.wait(10);
      }
    },
  },
  flash: {
    async play(stage, { seconds = 40, viewers = 12 }) {
      await arrive(stage, viewers, 2 / viewers);
      await stage.wait(12);
      await stage.moment("steady");
      await stage.wait(seconds);
    },
  },
  "control-kill": {
    async play(stage, { seconds = 60, viewers = 6, apart = 0.5 }) {
      await arrive(stage, viewers, apart);
      await stage.wait(15);
      await stage.moment("steady");
      await stage.control?.kill();
      for (const pause of [5, 5, 10]) {
        await stage.wait(pause);
        if (pause === 5) await stage.viewers.join("during");
      }
      await stage.control?.restart();
      await stage.moment("restarted");
      for (const pause of [10, 5]) {
        await stage.wait(pause);
        await stage.viewers.join("after");
      }
      await stage.wait(seconds - 15);
    },
  },
};
