// Measures single operations of a page, in two browsers that are in different homes.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { until } from "../../../testing/browser/processes.mjs";
import { median } from "../lib/figures.mjs";
import { wait } from "../lib/wait.mjs";
import { costsDuring } from "./cpu_time.mjs";

/** Two sizes in bytes give an operation's fixed cost, and its cost for each byte. */
const SIZES = { send: [64, 16_384], fetch: [64, 1_000_000], hash: [64, 61_440] };
const STATEMENT_BYTES = 200;
const WORKLOAD_RUNS = 7;
const LINKS = 20;
const IDLE_SECONDS = 6;
/** The browser optimizes the page's code, and a new link probes its path, for about this long. */
const SETTLE_SECONDS = 3;

const call = (page, name, argument) =>
  page.evaluate((name, argument) => window.operations[name](argument), name, argument);

/** Returns the rows of an operation whose `costs` were measured at its two sizes. */
function fixedAndPerKilobyte(title, [small, large], [smallCost, largeCost]) {
  const perKilobyte = largeCost.minus(smallCost).per((large - small) / 1000);
  return { [`${title}, fixed`]: smallCost, [`${title}, per kB`]: perKilobyte };
}

export class Operations {
  /** Puts the page and the files that it fetches where the CDN serves them. */
  static async publish(pages) {
    const script = fileURLToPath(new URL("../page/operations.js", import.meta.url));
    await build({ entryPoints: [script], outdir: pages, bundle: true });
    const page = '<!doctype html><script src="/operations.js"></script>';
    await writeFile(join(pages, "operations.html"), page);
    for (const size of SIZES.fetch) await writeFile(join(pages, `${size}.bin`), Buffer.alloc(size));
  }

  async open(browsers, origin) {
    this.browsers = browsers;
    this.pages = await Promise.all(browsers.map((browser) => browser.newPage()));
    for (const page of this.pages) await page.goto(`${origin.uri}/operations.html`);
    await wait(SETTLE_SECONDS);
  }

  /** Returns the CPU time of the fixed workload on the main thread, in ms. */
  async timeWorkload() {
    const durations = [];
    for (let count = 0; count < WORKLOAD_RUNS; count++) {
      const [{ main }] = await costsDuring(this.browsers, () => call(this.pages[0], "runWorkload"));
      durations.push(main / 1000);
    }
    return median(durations);
  }

  /** Returns each operation's cost by its title. None includes the timer that starts it. */
  async measure() {
    [this.timer] = await this.#repeat({ name: "timer", count: 300 });
    const [verify] = await this.#repeat({ name: "verify", size: STATEMENT_BYTES, count: 200 });
    return {
      "a timer that fires": this.timer,
      "an Ed25519 verification": verify.minus(this.timer),
      ...(await this.#bySize("SHA-256", "hash", [200, 200])),
      ...(await this.#bySize("a fetch", "fetch", [100, 30])),
      ...(await this.#links()),
    };
  }

  /** Returns what one operation of the first page costs each browser. */
  async #repeat({ name, size, count, done }) {
    const costs = await costsDuring(this.browsers, async () => {
      await call(this.pages[0], "repeat", { name, size, count, pauseMs: 10 });
      await done?.();
    });
    return costs.map((cost) => cost.per(count));
  }

  async #bySize(title, name, counts) {
    const costs = [];
    for (const [index, size] of SIZES[name].entries()) {
      const [cost] = await this.#repeat({ name, size, count: counts[index] });
      costs.push(cost.minus(this.timer));
    }
    return fixedAndPerKilobyte(title, SIZES[name], costs);
  }

  async #messages() {
    const count = 300;
    const countReceived = () => call(this.pages[1], "countReceived");
    const sent = [];
    const received = [];
    for (const size of SIZES.send) {
      const expected = (await countReceived()) + count;
      const done = () =>
        until("all messages arrive", async () => (await countReceived()) === expected);
      const [sender, receiver] = await this.#repeat({ name: "send", size, count, done });
      sent.push(sender.minus(this.timer));
      received.push(receiver);
    }
    return {
      ...fixedAndPerKilobyte("a message sent", SIZES.send, sent),
      ...fixedAndPerKilobyte("a message received", SIZES.send, received),
    };
  }

  #connect(count) {
    const [caller, callee] = this.pages;
    return costsDuring(this.browsers, async () => {
      for (let opened = 0; opened < count; opened++) {
        const offer = await call(caller, "describeLink");
        await call(caller, "openLink", await call(callee, "describeLink", offer));
      }
    });
  }

  async #idle() {
    await wait(SETTLE_SECONDS);
    const [cost] = await costsDuring(this.browsers, () => wait(IDLE_SECONDS));
    return cost.per(IDLE_SECONDS);
  }

  async #links() {
    const [first] = await this.#connect(1);
    const withOneLink = await this.#idle();
    const messages = await this.#messages();
    const [offering, answering] = await this.#connect(LINKS);
    const withAllLinks = await this.#idle();
    for (const page of this.pages) await call(page, "closeLinks");
    return {
      ...messages,
      "a page's first connection, until it is open": first,
      "a further connection, offered": offering.per(LINKS),
      "a further connection, answered": answering.per(LINKS),
      "an idle connection, per second": withAllLinks.minus(withOneLink).per(LINKS),
    };
  }
}
