// What scenes need: a live stream, a CDN that counts requests, a node, native peers, browsers.
import { createHash } from "node:crypto";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { chromium } from "playwright-core";
import { Firefox } from "./firefox.mjs";
import { HideableTab } from "./hideable.mjs";
import { HUB, Line } from "./network.mjs";
import { Origin } from "./origin.mjs";
import { DEADLINE, Program, freePorts, until } from "./processes.mjs";

const ROOT = new URL("../..", import.meta.url).pathname;
export const PROGRAMS = process.env.ESPALIER_BIN_DIR ?? join(ROOT, "target/debug");
/**
 * Flags by which Playwright makes hidden tabs run like visible ones. They are removed here, so that
 * tabs behave as they do for users.
 */
const NOT_FOR_US = [
  "--disable-background-timer-throttling",
  "--disable-backgrounding-occluded-windows",
  "--disable-renderer-backgrounding",
];

const CHROMIUM = process.env.CHROMIUM ?? "/usr/bin/chromium";

const run = promisify(execFile);
export const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");

export class Stage {
  peers = [];
  tabs = [];
  browsers = [];
  lines = [];
  shared = { node: undefined };

  get node() {
    return this.shared.node;
  }

  /** Returns this stage for one scene. What the scene adds is removed when it ends. */
  forScene(more = {}) {
    const own = { peers: [], tabs: [], browsers: [], lines: [] };
    return Object.assign(Object.create(this), own, more);
  }

  async set() {
    this.directory = await mkdtemp(join(tmpdir(), "espalier-web-"));
    this.origin = new Origin(this.directory);
    await Promise.all([this.origin.start(), this.firstNode()]);
    this.browser = await this.launch();
    this.browsers = [];
  }

  /**
   * Starts Chromium. `mdns`: tabs hide their addresses, as they do for users.
   * `unreachable`: tabs have no address that others could use. `line`: the browser has its
   * own connection to the network. `flags` and `env` are added to its own.
   */
  async launch({
    mdns = false,
    unreachable = false,
    line,
    secure = this.origin.uri,
    flags = [],
    env,
  } = {}) {
    const args = [
      ...flags,
      "--no-sandbox",
      "--autoplay-policy=no-user-gesture-required",
      "--allow-loopback-in-peer-connection",
      // Pages are secure contexts, as in production. The node's own page is not.
      `--unsafely-treat-insecure-origin-as-secure=${secure}`,
    ];
    if (!mdns) args.push("--disable-features=WebRtcHideLocalIpsWithMdns");
    if (unreachable) args.push("--webrtc-ip-handling-policy=disable_non_proxied_udp");
    const browser = await chromium.launch({
      executablePath: line?.program ?? CHROMIUM,
      env: { ...process.env, CHROMIUM, ...env },
      ignoreDefaultArgs: NOT_FOR_US,
      timeout: DEADLINE * 1000,
      args,
    });
    browser.hides = mdns;
    this.browsers.push(browser);
    return browser;
  }

  /** Starts Firefox, for use with `viewer` and `tab`. `options` are those of `Firefox.launch`. */
  async firefox(options = {}) {
    const browser = await Firefox.launch({ home: this.directory, ...options });
    this.browsers.push(browser);
    return browser;
  }

  /** Starts a browser with its own connection to the network. */
  async onLine(mbps) {
    const line = await Line.make(this.directory);
    this.lines.push(line);
    await line.carry(mbps);
    return { line, browser: await this.launch({ line }) };
  }

  async firstNode(name = "node", tls = "", settings = "") {
    const [port, admin] = await freePorts(2);
    this.endpoint = `${tls ? "https" : "http"}://${HUB}:${port}`;
    this.admin = `http://127.0.0.1:${admin}`;
    this.config = join(this.directory, `${name}.toml`);
    const lines = [
      `data_dir = "${join(this.directory, name)}"`,
      `listen = "${HUB}:${port}"`,
      `admin_listen = "127.0.0.1:${admin}"`,
      `web.origins = ["*"]`,
      settings,
      tls,
    ];
    await writeFile(this.config, lines.join("\n"));
    await this.startNode();
    this.apiToken = await this.node.announced("ESPALIER_TOKEN");
  }

  /** Starts the node, for the first time or again with its data. */
  async startNode() {
    this.shared.node = new Program(join(PROGRAMS, "espalier-orchestrator"), [
      "--config",
      this.config,
    ]);
    await this.node.announced("ESPALIER_ENDPOINT");
  }

  /**
   * Returns this stage with another node, which uses TLS with a certificate from its
   * cluster's own authority.
   */
  async secured() {
    const secrets = join(this.directory, "secrets");
    await this.cli("cluster", "init", "--dir", secrets);
    await this.cli("cluster", "certs", "--dir", secrets, "--node", `1=${HUB}`);
    const tls = `tls = { certificate = "${secrets}/node-1.pem", key = "${secrets}/node-1.key" }`;
    // A table must be at the end of the TOML file.
    const [first, second] = await freePorts(2);
    const stun = `[stun]\nlisten = "${HUB}:${first}"\nsecond_port = ${second}`;
    const stage = this.forScene({
      authority: join(secrets, "ca.pem"),
      shared: {},
      tabs: this.tabs,
    });
    await stage.firstNode("secured", `${tls}\n${stun}`);
    this.peers.push(stage.node);
    return stage;
  }

  /** Returns this stage with another node, which has further settings. */
  async withNode(settings) {
    const { tabs, peers } = this;
    const stage = this.forScene({ shared: {}, tabs, peers });
    await stage.firstNode(`node-${this.watched}`, "", settings);
    peers.push(stage.node);
    return stage;
  }

  /** Starts a program that ends with the scene. */
  start(program, args, options) {
    this.peers.push(new Program(program, args, options));
    return this.peers.at(-1);
  }

  async cli(...args) {
    const env = { ...process.env, ESPALIER_ENDPOINT: this.endpoint, ESPALIER_TOKEN: this.apiToken };
    if (this.authority) env.ESPALIER_CA = this.authority;
    return (await run(join(PROGRAMS, "espalier"), args, { env })).stdout;
  }

  /**
   * Creates a channel for a scene. Viewers that are opened later watch it. `words` are further
   * arguments for `espalier channel create`.
   */
  async channel(id, origin = this.origin, ...words) {
    this.watched = id;
    this.source = origin.playlist(id);
    await until(`the channel ${id}`, async () => {
      await this.cli("channel", "create", id, "--origin", this.source, ...words);
      return true;
    });
    this.token = (await this.cli("token", "issue", "--channel", id, "--ttl", "1h")).trim();
  }

  /** Returns the URL of a viewer's page. */
  viewerUri(page, { endpoints = [this.endpoint], ...options } = {}) {
    const query = new URLSearchParams({
      channel: this.watched,
      token: this.token,
      source: this.source,
      ...options,
    });
    for (const endpoint of endpoints) query.append("endpoint", endpoint);
    return `${this.origin.uri}/e2e/pages/${page}.html?${query}`;
  }

  /** Opens a viewer in a browser context of its own, like another user's browser. */
  async viewer(page = "viewer", options = {}, browser = this.browser) {
    return this.tab(this.viewerUri(page, options), {}, browser);
  }

  async hideableViewer(options) {
    const tab = await HideableTab.open(this.browser, this.viewerUri("player", options));
    this.tabs.push(tab);
    return tab;
  }

  async tab(uri, options = {}, browser = this.browser) {
    const tab = await (browser instanceof Firefox
      ? browser.open(countConnections)
      : this.chromiumTab(options, browser));
    this.tabs.push(tab);
    await tab.goto(uri);
    return tab;
  }

  async chromiumTab(options, browser) {
    // With permission for the camera, a page learns its real addresses, so that links need no mDNS.
    const context = await browser.newContext({
      permissions: browser.hides ? [] : ["camera", "microphone"],
      ...options,
    });
    await context.addInitScript(countConnections);
    const tab = await context.newPage();
    tab.log = [];
    tab.setDefaultTimeout(DEADLINE * 1000);
    tab.on("console", (message) => tab.log.push(message.text()));
    tab.on("pageerror", (error) => tab.log.push(String(error)));
    return tab;
  }

  /**
   * Starts a native peer. It serves the stream to players at its `url`. `program` may be the path of
   * an older one.
   */
  async native({ program = "espalier-peer", upload = "20mbit", consumer = false } = {}) {
    const args = ["play", "--orchestrator", this.endpoint, "--channel", this.watched];
    args.push("--token", this.token, "--listen", "127.0.0.1:0", "--bind", HUB);
    args.push(...(consumer ? ["--consumer"] : ["--upload", upload]));
    const peer = new Program(resolve(PROGRAMS, program), args);
    this.peers.push(peer);
    peer.id = await peer.announced("ESPALIER_PEER");
    peer.url = await peer.announced("ESPALIER_URL");
    return peer;
  }

  /** Fails unless each segment has the hash of the origin's file. */
  async compare(segments, origin = this.origin) {
    for (const { uri, hash } of segments)
      if (sha256(await origin.file(uri)) !== hash)
        throw new Error(`the bytes of ${uri} differ from the origin's`);
  }

  /** Removes what a scene has added. The node and the stream stay. */
  async tidy() {
    await Promise.all(
      this.tabs.splice(0).map((tab) =>
        tab
          .context()
          .close()
          .catch(() => undefined),
      ),
    );
    await Promise.all(this.peers.splice(0).map((peer) => peer.end()));
    for (const browser of this.browsers.splice(0)) await browser.close().catch(() => undefined);
    for (const line of this.lines.splice(0)) await line.close();
  }

  /** Prints what may explain a failure. */
  async explain() {
    for (const [index, tab] of this.tabs.entries()) {
      const state = tab
        .evaluate(() =>
          JSON.stringify([
            { ...window.state, fragments: window.state?.fragments?.length },
            window.espalier?.statistics() ??
              document.querySelector("aside")?.textContent.replace(/\s+/g, " "),
          ]),
        )
        .catch(String);
      const late = new Promise((resolve) => setTimeout(resolve, 5_000, "the page does not answer"));
      console.log(`--- tab ${index}:`, await Promise.race([state, late]));
      console.log(tab.log.slice(-30).join("\n"));
    }
    for (const program of [...this.peers, this.node, this.origin?.encoder])
      if (program) console.log(`--- ${program.name}:\n${program.log.slice(-3000)}`);
    console.log(await this.cli("channel", "tree", this.watched).catch(String));
  }

  async clear() {
    await this.tidy();
    await this.browser?.close().catch(() => undefined);
    await this.node?.end();
    await this.origin?.end();
    if (this.directory) await rm(this.directory, { recursive: true, force: true });
  }
}

/** Runs in the page, and counts the connections to other viewers that it tries to open. */
function countConnections() {
  window.connections = 0;
  window.RTCPeerConnection = class extends window.RTCPeerConnection {
    constructor(...args) {
      super(...args);
      window.connections += 1;
    }
  };
}
