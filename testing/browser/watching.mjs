// Opens the node's player page as a guest, and looks at it.
import assert from "node:assert/strict";
import { loadPackage } from "./packages.mjs";
import { until } from "./processes.mjs";

const axe = loadPackage("axe-core");

export const text = (tab, id) => tab.locator(`#${id}`).textContent();

/** Answers the poster's question. Only the technical details offer `receive`. */
export async function choose(tab, consent) {
  if (consent === "receive") await tab.locator("summary").click();
  await tab.locator(`[value=${consent}]`).click();
}

/** Fails if axe-core has a serious finding on a page, or in a frame. */
export async function accessible(tab) {
  await tab.evaluate(axe.source);
  // This rule is never serious, and waits ten seconds for a video that has no stream.
  const rules = { "no-autoplay-audio": { enabled: false } };
  const { violations } = await tab.evaluate((rules) => window.axe.run({ rules }), rules);
  const findings = violations
    .filter(({ impact }) => ["serious", "critical"].includes(impact))
    .flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`));
  assert.deepEqual(findings, []);
}

/** Answers a page's polls in the node's place, with what `about` holds at the time. */
export function tell(tab, about) {
  const usual = { sharing: "ask", access: "public", admitted: true, origin_full: false };
  return tab.route("**/player/state?*", (route) => route.fulfill({ json: { ...usual, ...about } }));
}

export async function guest(stage, link, { consent = "share", browser } = {}) {
  const tab = await stage.tab(link, { viewport: { width: 390, height: 700 } }, browser);
  await choose(tab, consent);
  return tab;
}

export const says = (tab, words) =>
  until(`the page says ${words}`, async () => words.test(await text(tab, "notice")));

/** Waits until a picture of this height moves. */
export function shows(tab, height) {
  const look = () =>
    tab
      .locator("#video")
      .evaluate((element) => [element.videoHeight, element.currentTime, element.readyState]);
  let before;
  return until("the picture moves", async () => {
    const [shown, time, state] = await look();
    const moves = state > 2 && time > before && time < before + 1;
    before = time;
    return moves && shown === (height ?? shown);
  });
}

/** Waits until the pages have got two more megabytes from each other. */
export async function share(tabs) {
  const megabytes = async () => {
    const texts = await Promise.all(tabs.map((tab) => text(tab, "from-peers")));
    return texts.reduce((sum, text) => sum + (text.includes("MB") ? parseFloat(text) : 0), 0);
  };
  const before = await megabytes();
  await until("the pages share", async () => (await megabytes()) >= before + 2);
}
