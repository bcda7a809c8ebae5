// The player page in a Chromium that imitates an iPhone: it has only ManagedMediaSource, and switches to the
// second source for AirPlay. The page must take part before and afterwards, and leave that source alone.
import assert from "node:assert/strict";
import { until } from "../processes.mjs";
import { choose, share, shows, text } from "../watching.mjs";

export default async function pageIphone(stage) {
  await stage.native();
  const tab = await stage.tab("about:blank", {
    userAgent: "iPhone AppleWebKit/605.1.15 Safari/604.1",
  });
  await tab.addInitScript(
    "window.ManagedMediaSource = class extends MediaSource {}; delete window.MediaSource",
  );
  await tab.goto(`${stage.endpoint}/watch/${stage.watched}#token=${stage.token}`);
  await choose(tab, "share");
  const video = tab.locator("#video");
  const source = () => video.evaluate((element) => element.currentSrc);
  const takesPart = async () => {
    await until("hls.js plays", async () => (await source()).startsWith("blob:"));
    await shows(tab);
    await share([tab]);
    const offer = await video.evaluate((element) => [
      element.disableRemotePlayback,
      ...[...element.querySelectorAll("source")].map(({ src }) => src),
    ]);
    assert.deepEqual(offer, [false, await source(), stage.source]);
  };
  await takesPart();

  const inTree = await text(tab, "state");
  await video.evaluate((element) => {
    element.webkitCurrentPlaybackTargetIsWireless = true;
    element.querySelector("source").remove();
    element.load();
  });
  await until("it leaves the tree", async () => (await text(tab, "state")) !== inTree);
  await shows(tab);
  assert.equal(await source(), stage.source);

  await video.evaluate((element) => (element.webkitCurrentPlaybackTargetIsWireless = false));
  await takesPart();
}
