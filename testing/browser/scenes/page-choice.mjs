// What the player page downloads and shares before and after the viewer's choice.
import assert from "node:assert/strict";
import { until } from "../processes.mjs";
import { choose, shows, tell, text } from "../watching.mjs";

const video = (tab, name) => tab.locator("#video").evaluate((element, name) => element[name], name);
const state = (tab, words) => until(words, async () => (await text(tab, "state")) === words);
const rests = (tab) => until("it rests", async () => (await video(tab, "readyState")) === 0);
const SHARES = "in the tree";
const ALONE = "alone, from the CDN";

async function isRememberedAndChanged(tab, link) {
  await Promise.all([tab.waitForRequest(/player\/state.*viewer=/), tab.goto(link)]);
  assert.equal(await video(tab, "muted"), true);
  await choose(tab, "share");
  assert.equal(await video(tab, "muted"), false);
  const other = await tab.context().newPage();
  await other.goto(link);
  await Promise.all([tab, other].map((page) => state(page, SHARES)));
  await other.locator("#toggle").click();
  await Promise.all([tab, other].map((page) => state(page, ALONE)));
}

async function sharesByDefault(tab, link) {
  await tell(tab, { sharing: "default" });
  await tab.goto(link);
  await state(tab, SHARES);
  await tab.locator("#hint").getByText("Stop sharing").click();
  await state(tab, ALONE);
  await tab.reload();
  await state(tab, ALONE);
}

async function playsUnattended(tab, link) {
  await tab.goto(`${link}#consent=off`);
  await shows(tab);
  await state(tab, ALONE);
  assert.equal(await tab.locator("#choice").isVisible(), false);
}

async function sparesAFullServer(tab, link) {
  const about = {};
  await tell(tab, about);
  await tab.goto(link);
  await shows(tab);
  about.origin_full = true;
  await rests(tab);
  await choose(tab, "share");
  await shows(tab);
}

async function needsNeitherStorageNorPolls(tab, link) {
  await tab.route("**/player/state?*", () => undefined);
  await tab.addInitScript(() => {
    const get = () => {
      throw new DOMException("Access is denied", "SecurityError");
    };
    for (const name of ["localStorage", "sessionStorage"])
      Object.defineProperty(window, name, { get });
  });
  await tab.goto(link.replace("watch", "embed"));
  await choose(tab, "share");
  await state(tab, SHARES);
}

async function playsMutedIfAudioIsRefused(tab, link) {
  await tab.addInitScript('localStorage.setItem("espalier-consent", "off")');
  // Looking at the page would count as a click.
  await Promise.all([tab.waitForRequest(/player\/state.*viewer=/), tab.goto(link)]);
  await tab.locator("#sound").click();
  assert.equal(await video(tab, "muted"), false);
}

export default async function pageChoice(stage) {
  await stage.channel("choice", stage.origin, "--public");
  await stage.native();
  const browser = await stage.launch({
    flags: ["--autoplay-policy=document-user-activation-required"],
  });
  const link = `${stage.endpoint}/watch/choice`;
  const size = { viewport: { width: 390, height: 700 } };
  const undecided = await stage.tab(link, size, browser);
  await shows(undecided);
  for (const part of [
    isRememberedAndChanged,
    sharesByDefault,
    playsUnattended,
    sparesAFullServer,
    needsNeitherStorageNorPolls,
    playsMutedIfAudioIsRefused,
  ]) {
    const tab = await stage.tab("about:blank", size, browser);
    await part(tab, link);
    await tab.context().close();
  }
  await rests(undecided);
  assert.equal(await undecided.evaluate("connections"), 0);
  await choose(undecided, "off");
  await shows(undecided);
  assert.equal(await video(undecided, "muted"), false);
}
