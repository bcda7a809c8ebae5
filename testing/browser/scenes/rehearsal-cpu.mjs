// A browser that rehearses 720p at 2 Mbit/s needs much less CPU time than one that plays it, and next to none
// while it waits. A native peer feeds each. Other programs change the time that passes, but not the CPU time.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { run } from "../namespaces.mjs";
import { Origin, SINGLE } from "../origin.mjs";
import { until } from "../processes.mjs";
import { nativeAttendee, rehearse } from "../rehearsing.mjs";

const SECONDS = 20;

export default async function rehearsalCpu(stage, say) {
  const session = await stage.browser.newBrowserCDPSession();
  const processes = async () => (await session.send("SystemInfo.getProcessInfo")).processInfo;
  const measure = async (what) => {
    const before = new Map((await processes()).map((process) => [process.id, process.cpuTime]));
    await sleep(SECONDS * 1000);
    const used = (await processes()).reduce(
      (sum, process) => sum + process.cpuTime - (before.get(process.id) ?? 0),
      0,
    );
    say(`${what}: ${((100 * used) / SECONDS).toFixed(1)} % of a core`);
    return used;
  };
  const folder = await stage.folder();
  await run(
    `ffmpeg -v error -f lavfi -i testsrc2=size=1280x720:rate=30 -t 2 -preset veryfast -bf 0 -b:v 2M -maxrate 2M -bufsize 500k ${folder}/clip.mp4`,
  );
  const words = SINGLE.words.replace(
    /.*-f hls/,
    `-re -stream_loop -1 -i ${folder}/clip.mp4 -c copy -f hls`,
  );
  await stage.channel("cpu", await stage.serve(new Origin(folder, { ...SINGLE, words })));
  const parent = await stage.native();
  const tab = await stage.viewer("tv", { way: "adapter", consent: "share" });
  await until("fed by a peer", () => tab.evaluate(() => window.espalier.totals.fromPeers > 2e6));
  const playing = await measure("playing");
  await parent.end();

  const { link } = await rehearse(stage, "invite cpu-test");
  nativeAttendee(stage, link);
  await tab.goto(link);
  await rehearse(stage, "start cpu-test --at now --bitrate 2mbit --duration 10m");
  const result = () => rehearse(stage, "show cpu-test");
  await until("the peer takes part", async () => (await result()).viewers);
  await tab.click("#agree");
  await until("they share", async () => (await result()).offload > 0.25);
  const rehearsing = await measure("rehearsing");
  await rehearse(stage, "stop cpu-test");
  const waiting = await measure("waiting");
  assert.ok(rehearsing < playing / 2, "a rehearsal costs as much as half of the playback");
  assert.ok(waiting < playing / 10, "waiting costs as much as a tenth of the playback");
}
