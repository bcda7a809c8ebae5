// Each state of the player page on a laptop, on a phone and in a small iframe. Everything must fit, and
// axe-core must find nothing serious. Screenshots go to target/pictures/player/.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { accessible, choose, says, shows, tell } from "../watching.mjs";

const HOME_PAGE = new URL("../../../web/player/dist/home.html", import.meta.url);
const PICTURES = new URL("../../../target/pictures/player/", import.meta.url).pathname;
const VIEWS = {
  laptop: { viewport: { width: 1280, height: 720 } },
  phone: { viewport: { width: 390, height: 700 }, isMobile: true, hasTouch: true },
  // The site's margins leave 320 × 180.
  iframe: { viewport: { width: 336, height: 300 } },
};
const PITCH = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 160 90">
  <path d="M0 0h160v90H0z" fill="#2f8f4e"/>
  <path d="M0 45h160" stroke="#287f44" stroke-width="90" stroke-dasharray="10"/>
  <path d="M8 9h144v72H8zM80 9v72M8 25h22v40H8M152 25h-22v40h22M8 36h8v18H8M152 36h-8v18h8" fill="none" stroke="#fffc" stroke-width=".5"/></svg>`;
const ABOUT = {
  title: "Cup final: Riverside v Hillcrest",
  description: "Live from the club ground.\nKick-off is at 3 pm.",
  poster: `data:image/svg+xml,${encodeURIComponent(PITCH)}`,
  viewers: 128,
};
const HEVC = '#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1,CODECS="hvc1.1.6.L93.90"\nlive.m3u8';

/** Runs in the page. Returns the parts that are cut off, or need scrolling. */
function overflowing() {
  const parts = document.querySelectorAll("body, #poster, header, #hint");
  const isCut = (part) =>
    part.scrollWidth > part.clientWidth || part.scrollHeight > part.clientHeight;
  return [...parts].filter(isCut).map((part) => part.id || part.localName);
}

class View {
  static async create(stage, name, locale = "en") {
    const tab = await stage.tab("about:blank", { ...VIEWS[name], locale });
    return Object.assign(new View(), { stage, name, tab });
  }

  async open(channel, about) {
    const { stage, name, tab } = this;
    await tell(tab, (this.about = { ...ABOUT, ...about }));
    const link = `${stage.endpoint}/watch/${channel}`;
    await tab.goto(name === "iframe" ? stage.viewerUri("frame", { channel }) : link);
    this.page = tab.frames().at(-1);
    await this.page.locator("h1", { hasText: ABOUT.title }).waitFor({ state: "attached" });
    return this.page;
  }

  async check(state, words) {
    const { name, tab, page } = this;
    if (words) await page.getByText(words).filter({ visible: true }).waitFor();
    const path = `${PICTURES}${name}-${state}.png`;
    await (name === "iframe" ? tab.locator("iframe") : tab).screenshot({
      path,
      animations: "disabled",
    });
    assert.deepEqual(await page.evaluate(overflowing), [], `${name}, ${state}`);
    await accessible(page);
  }
}

async function beforeTheChoice(view) {
  await view.open("states-off", { viewers: 0, poster: null });
  await view.check("before", "not begun");
  await view.open("states", { origin_full: true });
  await view.check("full", "server is full");
  await shows(await view.open("states", { sharing: "default" }));
  await view.check("default", "You are sharing");
  await shows(await view.open("states"));
  await view.check("choice", "Watch and share");
}

async function afterTheChoice(view) {
  await choose(view.page, "off");
  await view.page.locator("#live").hover();
  await view.check("playing", "128 watching");
  await view.page.locator("media-play-button").click();
  await view.check("behind", "Back to live");
  await shows(await view.open("states", { origin_full: true }));
  await view.check("full-alone", "server is full");
  await view.open("states-off", { last_live_seconds: 20 });
  await view.check("paused", "is paused");
  await view.open("states-off", { last_live_seconds: 600, viewers: 0 });
  await view.check("ended", "has ended");
  await view.tab.route("**/states-off/*", (route) => route.fulfill({ body: HEVC }));
  await view.check("codec", "H.264");
}

/** The login is remembered, and ends when the node no longer accepts it. */
async function password(view, token) {
  await view.tab.route("**/player/login?*", (route) =>
    route.fulfill(route.request().postData() === "grün " ? { json: { token } } : { status: 401 }),
  );
  const page = await view.open("page-states", { access: "password", viewers: null });
  const enter = async (text) => {
    await page.getByLabel("Password").fill(text);
    await page.getByLabel("Password").press("Enter");
  };
  await enter("blau");
  await view.check("password", "Wrong password");
  await enter("grün ");
  await shows(page);
  await page.evaluate("sessionStorage.clear()");
  await shows(await view.open("page-states", { access: "password" }));
  view.about.admitted = false;
  await view.page.getByLabel("Password").waitFor();
  assert.equal(await view.page.locator("#video").evaluate((element) => element.readyState), 0);
}

/** The list of streams, as the node of a streamer's site fills it. */
async function home(view) {
  const { tab, stage } = view;
  const items = [`<img src="${ABOUT.poster}" alt="">`, ""].map(
    (image) =>
      `<li><a href="/watch/states" data-channel="states">${image}<h2>${ABOUT.title}</h2><p>${ABOUT.description}</p></a></li>`,
  );
  const page = await readFile(HOME_PAGE, "utf8");
  const body = page.replace(
    "<!--streams-->",
    `<h1>live.example.org</h1><ul class="streams">${items.join("")}</ul>`,
  );
  view.about.last_live_seconds = 0;
  await tab.route("**/player/assets/*", async (route) =>
    route.fulfill({ response: await route.fetch() }),
  );
  await tab.route(`${stage.endpoint}/`, (route) =>
    route.fulfill({ body, contentType: "text/html" }),
  );
  await tab.goto(stage.endpoint);
  await tab.locator(".badge").last().waitFor();
  await view.check("home");
  await tab.goto("about:blank");
  await Promise.all([
    tab.waitForRequest(/dashboard/),
    tab.goto(`${stage.endpoint}/#token=a`, { waitUntil: "commit" }),
  ]);
}

export default async function pageStates(stage) {
  const { token } = stage;
  stage.origin.closed.add("states-off");
  for (const name of ["states", "states-off"]) await stage.channel(name, stage.origin, "--public");
  for (const name of Object.keys(VIEWS)) {
    const view = await View.create(stage, name);
    await beforeTheChoice(view);
    await afterTheChoice(view);
    await password(view, token);
    if (name !== "iframe") await home(view);
    await view.tab.close();
  }
  // The state with the most words, in the least space.
  for (const locale of "de-AT es fr it ja nl pl pt-BR ru tr zh-CN".split(" ")) {
    const view = await View.create(stage, "iframe", locale);
    const page = await view.open("states-off", { last_live_seconds: 600 });
    await says(page, /[.。]$/);
    assert.equal(await page.getAttribute("html", "lang"), locale.slice(0, 2));
    assert.doesNotMatch(await page.getAttribute("media-mute-button", "aria-label"), /mute/i);
    await view.check(locale);
    await view.tab.close();
  }
}
