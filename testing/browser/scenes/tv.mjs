// Chromium 87, as in TVs of 2022. A viewer with the adapter must feed a current browser. The script, also with
// an element outside the document, and the player page must ask for consent and then play from other viewers.
import assert from "node:assert/strict";
import { chromium87 } from "../other_browsers.mjs";
import { flawless, player, playOn, statistics } from "../players.mjs";
import { until } from "../processes.mjs";

/** Runs in the page: agrees to share when it is asked, and returns the bytes from other viewers. */
function look() {
  document.querySelector(".espalier-question button, #choice:not([hidden]) button")?.click();
  const megabytes = document.querySelector("#from-peers")?.textContent.match(/([\d.]+).MB/)?.[1];
  return window.espalier?.totals.fromPeers ?? megabytes * 1e6;
}

export default async function tv(stage, say) {
  const open = (uri) => chromium87(stage, uri, look);
  const parent = await open(stage.viewerUri("tv", { way: "adapter", consent: "share" }));
  const current = await player(stage, { consent: "receive" });
  await until(
    "it feeds a current browser",
    async () => (await statistics(current)).bytesFromPeers > 1e6,
  );
  await playOn([current], 2);
  await flawless(stage, [current]);
  await current.context().close();

  for (const [name, uri] of [
    ["the script", stage.viewerUri("tv", { way: "script" })],
    ["a radio", stage.viewerUri("tv", { way: "radio" })],
    ["the player page", `${stage.endpoint}/watch/${stage.watched}#token=${stage.token}`],
  ]) {
    const viewer = await open(uri);
    await until(`${name} plays from other viewers`, () => viewer.words.STATE > 2e6);
    assert.doesNotMatch(viewer.log + parent.log, /^js: .*(Uncaught|Error|Espalier)/m);
    await viewer.end();
    say(`${name} plays from other viewers`);
  }
}
