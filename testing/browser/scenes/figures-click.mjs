// The time from the click to the first frame, on the player page and with plain hls.js, which begins to
// load at the click. Each request takes 40 ms.
import assert from "node:assert/strict";
import { until } from "../processes.mjs";
import { shows, tell } from "../watching.mjs";

const ROUNDS = 15;
const NETWORK = { offline: false, latency: 40, downloadThroughput: -1, uploadThroughput: -1 };

/** Runs in the page. */
function timeTheClick() {
  const clicked = ({ timeStamp }) =>
    document
      .querySelector("video")
      .requestVideoFrameCallback(() => (window.took = performance.now() - timeStamp));
  window.addEventListener("click", clicked, true);
}

export default async function click(stage, say) {
  await stage.channel("click", stage.origin, "--public");
  const link = `${stage.endpoint}/watch/click`;
  const ways = {
    "plain hls.js": (tab) => tab.goto(stage.viewerUri("plain"), { waitUntil: "networkidle" }),
    "the page": (tab) => tab.goto(link).then(() => shows(tab)),
    "the page, with nothing running behind the poster": async (tab) => {
      await tell(tab, { origin_full: true });
      await tab.goto(link, { waitUntil: "networkidle" });
      assert.equal(await tab.locator("video").evaluate((video) => video.readyState), 0);
    },
  };
  const times = Object.fromEntries(Object.keys(ways).map((name) => [name, []]));
  for (let round = 0; round < ROUNDS; round++)
    for (const [name, open] of Object.entries(ways)) {
      const tab = await stage.tab("about:blank", { viewport: { width: 640, height: 480 } });
      const session = await tab.context().newCDPSession(tab);
      await session.send("Network.enable");
      await session.send("Network.emulateNetworkConditions", NETWORK);
      await open(tab);
      // Intercepted requests are slower.
      await tab.unrouteAll();
      await tab.evaluate(timeTheClick);
      await tab.getByRole("button", { name: "Watch" }).first().click();
      times[name].push(await until("a frame", () => tab.evaluate("window.took")));
      await tab.context().close();
    }
  const median = (name) => times[name].sort((a, b) => a - b)[ROUNDS >> 1];
  for (const name of Object.keys(ways))
    say(
      `${name}: ${median(name).toFixed(0)} ms, ${(median(name) / median("plain hls.js")).toFixed(2)} times`,
    );
}
