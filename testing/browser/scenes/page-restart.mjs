// After a restart, a playlist may count its discontinuities differently, and hls.js stops loading. A page
// that shares must go on before its buffer is empty, and one that does not must go on too.
import assert from "node:assert/strict";
import { ownOrigin } from "../any_player.mjs";
import { LIGHT } from "../origin.mjs";
import { until } from "../processes.mjs";
import { guest, shows, text } from "../watching.mjs";

export default async function pageRestart(stage) {
  const stream = { ...LIGHT };
  await stage.channel("restart", await ownOrigin(stage, stream), "--public");
  const link = `${stage.endpoint}/watch/restart`;
  const tabs = [await guest(stage, link), await guest(stage, link, { consent: "off" })];
  await until("it shares", async () => (await text(tabs[0], "state")) === "in the tree");
  for (const tab of tabs) {
    await shows(tab);
    await tab
      .locator("#video")
      .evaluate((element) => (element.onemptied = () => (window.isNew = true)));
  }
  stream.rewrite = (text) =>
    text.replace("#EXT-X-MEDIA-SEQ", "#EXT-X-DISCONTINUITY-SEQUENCE:1\n$&");
  for (const tab of tabs) {
    await until("it loads the stream again", () => tab.evaluate("window.isNew"));
    await shows(tab);
  }
  assert.equal(await text(tabs[0], "stalls"), "0");
}
