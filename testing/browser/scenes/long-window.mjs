// A viewer that plays minutes behind live, in a long window, joins the tree. It must continue at
// its position, and be able to go back as far as before. It must not receive the live segments,
// which it does not play.
import { PersonalOrigin } from "../personal_origin.mjs";
import { flawless, honest, plays, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

const WINDOW = 150;
const BEHIND_S = 240;

export default async function longWindow(stage, say) {
  const directory = await stage.folder();
  const origin = await stage.serve(new PersonalOrigin(directory, { window: WINDOW, length: 450 }));
  await stage.channel("minutes-behind", origin);
  for (const viewer of ["all", "viewer-1"]) {
    const source = origin.playlist("minutes-behind", viewer);
    const tab = await stage.viewer("player", { source, behind: BEHIND_S });
    await plays(tab);
    await until("it has a session", () => tab.evaluate("window.espalier.hasSession"));
    await playOn([tab], 5);
    const { latency, seekable } = await tab.evaluate(() => {
      const { seekable } = document.getElementById("video");
      return { latency: window.hls.latency, seekable: seekable.end(0) - seekable.start(0) };
    });
    say(`${viewer}: ${latency.toFixed(0)} s behind live, can go ${seekable.toFixed(0)} s back`);
    if (latency < BEHIND_S - 20) throw new Error("it jumped towards live");
    if (seekable < BEHIND_S) throw new Error("the playlist became shorter");
    await flawless(stage, [tab], origin);
    if (viewer === "all") await honest(stage, say, origin);
    await until("it receives nothing", () =>
      tab.evaluate("!window.espalier.statistics()?.sources.length"),
    );
  }
}
