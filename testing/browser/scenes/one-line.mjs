// An unchanged player with the one line of the documentation plays from other viewers, without a worker.
// That also works with each release's worker file, because sites keep their copies of it.
import { existsSync, readdirSync } from "node:fs";
import { anyPlayer, fedByPeers } from "../any_player.mjs";
import { flawless } from "../players.mjs";

const RELEASED = new URL("../../../web/released/", import.meta.url);
const hasWorker = (release) => existsSync(new URL(`${release}/espalier-worker.js`, RELEASED));

export default async function oneLine(stage, say) {
  await stage.native();
  const status = await stage.cli("status").catch(({ stdout }) => stdout);
  const [integrity] = /sha384-\S+/.exec(status);
  const releases = readdirSync(RELEASED).filter(hasWorker);
  if (releases.length === 0) throw new Error("no release has a worker file");
  const watch = async (worker) => {
    const tab = await anyPlayer(stage, "hlsjs", {
      integrity,
      ...(worker && { worker, unreachable: "" }),
      consent: "receive",
    });
    say(`${await fedByPeers(tab)} % from other viewers with ${worker ?? "no worker"}`);
    const used = await tab.evaluate(() => window.navigator.serviceWorker.controller?.scriptURL);
    if (worker ? !used?.endsWith(worker) : used) throw new Error(`the page has the worker ${used}`);
    return tab;
  };
  const workers = [
    undefined,
    "/espalier-worker.js",
    ...releases.map((release) => `/worker-of-${release}.js`),
  ];
  await flawless(stage, await Promise.all(workers.map(watch)));
}
