// Opens the viewers. Each has a page in its own browser context. They share a few browsers, or each
// has a browser behind its own home connection.
import { Home } from "../../../testing/browser/network.mjs";
import { launch } from "./chromium.mjs";
import { CpuQuota } from "./cpu_quota.mjs";
import { startWatching } from "./faults.mjs";

const BROWSERS = 2;

/** Blocks a page for 150 ms in every 750, as advertisements and chats do. */
function blockRegularly() {
  setInterval(() => {
    for (const end = performance.now() + 150; performance.now() < end;);
  }, 750);
}

export class Viewers {
  all = [];
  #browsers = [];
  /** The home of the next viewer, if it has been opened already. */
  #ready;
  /** Viewers whose browsers run, and who have not joined yet. */
  #prepared = [];

  /**
   * `page` is the page to open, with its `options`. The viewers have the `lines` in turn. Without
   * them, all viewers are on loopback. With `cores`, a home's browser gets only that much CPU time.
   */
  constructor({ origin, page, options, lines, cores }) {
    Object.assign(this, { origin, page, options, lines, cores });
  }

  get watching() {
    return this.all.filter((viewer) => viewer.page && !viewer.left);
  }

  /** The programs that delay the homes' packets. Their CPU time is not that of the browsers. */
  get processes() {
    const delayed = this.all.filter(({ home }) => home?.delay);
    return Object.fromEntries(delayed.map(({ id, home }) => [`delay-${id}`, home.delay.child.pid]));
  }

  async open() {
    if (this.lines) return;
    this.#browsers = await Promise.all(Array.from({ length: BROWSERS }, () => launch(this.origin)));
  }

  /**
   * Opens the browsers of the next viewers. A browser's start takes seconds of processor time, which
   * would stall those who already watch on the same machine.
   */
  async prepare(count) {
    while (this.#prepared.length < count) this.#prepared.push(await this.#openBrowser());
  }

  async #openBrowser() {
    const number = this.all.length;
    const [id, line] = [`v${number}`, this.lines?.[number % this.lines.length]];
    const viewer = { id, line, errors: [] };
    this.all.push(viewer);
    const browser = line ? await this.#atHome(viewer) : this.#browsers[this.all.length % BROWSERS];
    viewer.context = await browser.createBrowserContext();
    // With permission for the camera, a page can use every interface, including loopback.
    if (!line) await viewer.context.overridePermissions(this.origin.uri, ["camera", "microphone"]);
    const domain = new URL(this.origin.uri).hostname;
    await viewer.context.setCookie({ name: "viewer", value: id, domain });
    return [viewer, await viewer.context.newPage()];
  }

  /** Opens a viewer. Resolves when its player has been started. */
  async join(group = "first") {
    const joined = Date.now();
    const [viewer, page] = this.#prepared.shift() ?? (await this.#openBrowser());
    Object.assign(viewer, { group, joined });
    await viewer.quota?.limit(this.cores);
    await startWatching(page, `${this.origin.uri}/${this.page}`, this.options, viewer.errors);
    if (viewer.line?.longTasks) await page.evaluate(blockRegularly);
    viewer.page = page;
    return viewer;
  }

  /** Opens the home of the next viewer, where nobody watches yet, and returns it. */
  async openHome() {
    this.#ready = new Home();
    await this.#ready.open(this.lines[this.all.length % this.lines.length]);
    return this.#ready;
  }

  async #atHome(viewer) {
    viewer.home = this.#ready ?? new Home();
    if (!this.#ready) await viewer.home.open(viewer.line);
    if (!viewer.line.isShared) this.#ready = undefined;
    if (this.cores) viewer.quota = await CpuQuota.create();
    viewer.browser = await launch(this.origin, viewer);
    return viewer.browser;
  }

  /**
   * Returns what each viewer has played and received so far. Viewers that have
   * left keep their last values.
   */
  async look() {
    const looks = this.watching.map(async (viewer) => {
      try {
        const sight = await viewer.page.evaluate(() => window.look());
        const sent = viewer.home && { at: Date.now(), bytes: await viewer.home.sentBytes() };
        viewer.last = { ...sight, sentByHome: sent };
      } catch (error) {
        // If the tab has been closed meanwhile, its last sample counts.
        if (!viewer.left) throw error;
      }
    });
    await Promise.all(looks);
    // The growing lists are stored only once, with the viewer.
    const brief = (sight) =>
      sight && { ...sight, fragments: undefined, latencies: undefined, changes: undefined };
    return Object.fromEntries(this.all.map(({ id, last }) => [id, brief(last)]));
  }

  /** Closes a viewer's tab without notice, as users do. */
  async leave(viewer) {
    const last = await viewer.page.evaluate(() => window.look());
    [viewer.last, viewer.left] = [last, Date.now()];
    await viewer.context.close();
    await viewer.browser?.close();
    await viewer.home?.close();
  }

  async close() {
    const ends = this.all.map(async (viewer) => {
      await viewer.quota?.lift();
      await viewer.browser?.close();
      await viewer.quota?.remove();
      if (!viewer.left) await viewer.home?.close();
    });
    await this.#ready?.close();
    await Promise.all([...ends, ...this.#browsers.map((browser) => browser.close())]);
  }
}
