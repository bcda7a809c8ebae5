// Runs Firefox, with tabs that scenes can use like those of Chromium.
import { existsSync } from "node:fs";
import { HUB } from "./network.mjs";
import { loadPackage } from "./packages.mjs";
import { DEADLINE } from "./processes.mjs";

const puppeteer = loadPackage("puppeteer-core");

const PROGRAM = process.env.FIREFOX ?? "/usr/bin/firefox-esr";

const PREFERENCES = {
  "media.autoplay.default": 0,
  // Allow links within this machine, and use real addresses instead of mDNS names.
  "media.peerconnection.ice.loopback": true,
  "media.peerconnection.ice.obfuscate_host_addresses": false,
};

export class Firefox {
  /**
   * Starts Firefox. With `secure`, pages are secure contexts, as in production. `preferences` are
   * added to the default ones.
   */
  static async launch({ home, secure = true, preferences = {} }) {
    if (!existsSync(PROGRAM))
      throw new Error(
        `${PROGRAM} does not exist: apt-get install --no-install-recommends firefox-esr, or set FIREFOX to its path`,
      );
    const firefox = new Firefox();
    firefox.browser = await puppeteer.launch({
      browser: "firefox",
      executablePath: PROGRAM,
      // When run as root, Firefox refuses to start with another user's home directory.
      env: { ...process.env, HOME: home },
      timeout: DEADLINE * 1000,
      protocolTimeout: DEADLINE * 1000,
      extraPrefsFirefox: {
        ...PREFERENCES,
        ...(secure && { "dom.securecontext.allowlist": HUB }),
        ...preferences,
      },
    });
    return firefox;
  }

  /** Opens a tab. `prepare` runs in each page before the page's own scripts. */
  async open(prepare) {
    const context = await this.browser.createBrowserContext();
    const page = await context.newPage();
    await page.evaluateOnNewDocument(prepare);
    return new FirefoxTab(context, page);
  }

  close() {
    return this.browser.close();
  }
}

class FirefoxTab {
  log = [];
  #context;

  constructor(context, page) {
    this.#context = context;
    this.page = page;
    page.setDefaultTimeout(DEADLINE * 1000);
    page.on("console", (message) => this.log.push(message.text()));
    page.on("pageerror", (error) => this.log.push(String(error)));
  }

  goto(uri) {
    return this.page.goto(uri);
  }

  evaluate(work, argument) {
    return this.page.evaluate(work, argument);
  }

  context() {
    return this.#context;
  }
}
