// Opens the node's player page as a guest, and looks at it.
import { until } from "./processes.mjs";

export const text = (tab, id) => tab.locator(`#${id}`).textContent();

export async function guest(stage, link, { consent = "share", browser } = {}) {
  const tab = await stage.tab(link, { viewport: { width: 390, height: 700 } }, browser);
  // Without a graphics card, the spinner of the controls takes a whole core.
  await tab.locator("#video").evaluate((video) => (video.controls = false));
  await tab.locator(`[value=${consent}]`).check();
  return tab;
}

export const says = (tab, words) =>
  until(`the page says ${words}`, async () => words.test(await text(tab, "notice")));

/** Waits until a picture of this height moves. */
export function shows(tab, height) {
  const look = () =>
    tab.locator("#video").evaluate((it) => [it.videoHeight, it.currentTime, it.readyState]);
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
    return texts.reduce((sum, it) => sum + (it.includes("MB") ? parseFloat(it) : 0), 0);
  };
  const before = await megabytes();
  await until("the pages share", async () => (await megabytes()) >= before + 2);
}
