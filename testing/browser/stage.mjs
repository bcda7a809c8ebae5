// What scenes need: a live stream, a CDN that counts requests, a node, native peers, browsers.
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Firefox } from "./firefox.mjs";
import { HideableTab } from "./hideable.mjs";
import { HUB, Line } from "./network.mjs";
import { Orchestrator, stun } from "./orchestrator.mjs";
import { Origin } from "./origin.mjs";
import { loadPackage } from "./packages.mjs";
import { DEADLINE, PROGRAMS, Program } from "./processes.mjs";

const { chromium } = loadPackage("playwright-core");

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

export const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");

export class Stage {
  peers = [];
  tabs = [];
  browsers = [];
  lines = [];
  servers = [];

  /** Returns this stage for one scene. What the scene adds is removed when it ends. */
  forScene() {
    const own = { peers: [], tabs: [], browsers: [], lines: [], servers: [] };
    return Object.assign(Object.create(this), own);
  }

  async set() {
    this.directory = await mkdtemp(join(tmpdir(), "espalier-web-"));
    this.origin = new Origin(this.directory);
    await Promise.all([this.origin.start(), this.startNode()]);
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
      "--no-sandbox",
      "--autoplay-policy=no-user-gesture-required",
      "--allow-loopback-in-peer-connection",
      // Pages are secure contexts, as in production. The node's own page is not.
      `--unsafely-treat-insecure-origin-as-secure=${secure}`,
      ...flags,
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

  /** Starts this stage's node, with the options of `Orchestrator.create`. */
  async startNode(options) {
    this.node = await Orchestrator.create(this.directory, HUB, options);
    this.endpoint = this.node.endpoint;
  }

  /** Returns this stage with another node, which has further settings and ends with the scene. */
  async withNode(settings, authority) {
    const stage = Object.create(this);
    await stage.startNode({ settings, authority });
    this.peers.push(stage.node.program);
    return stage;
  }

  /** The same with TLS, and a certificate from the cluster's own authority. */
  async secured() {
    const secrets = join(this.directory, "secrets");
    await this.cli("cluster", "init", "--dir", secrets);
    await this.cli("cluster", "certs", "--dir", secrets, "--node", `1=${HUB}`);
    const tls = `tls = { certificate = "${secrets}/node-1.pem", key = "${secrets}/node-1.key" }`;
    return this.withNode(`${tls}\n${await stun(HUB)}`, join(secrets, "ca.pem"));
  }

  /** Starts an origin that ends with the scene, and returns it. */
  async serve(origin) {
    this.servers.push(origin);
    await origin.start();
    return origin;
  }

  /** Returns a new directory. */
  folder() {
    return mkdtemp(join(this.directory, "scene-"));
  }

  /** Starts a program that ends with the scene. */
  start(program, args, options) {
    this.peers.push(new Program(program, args, options));
    return this.peers.at(-1);
  }

  cli(...args) {
    return this.node.cli(...args);
  }

  /**
   * Creates a channel for a scene. Viewers that are opened later watch it. `words` are further
   * arguments for `espalier channel create`.
   */
  async channel(id, origin = this.origin, ...words) {
    this.watched = id;
    this.source = origin.playlist(id);
    this.token = await this.node.channel(id, this.source, ...words);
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
    return `${this.origin.uri}/pages/${page}.html?${query}`;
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
  async native({
    program = "espalier-peer",
    upload = "20mbit",
    consumer = false,
    tracks = [],
  } = {}) {
    const args = ["play", "--orchestrator", this.endpoint, "--channel", this.watched];
    args.push("--token", this.token, "--listen", "127.0.0.1:0", "--bind", HUB);
    args.push(...(consumer ? ["--consumer"] : ["--upload", upload]));
    args.push(...tracks.flatMap((track) => ["--track", track]));
    const peer = new Program(resolve(PROGRAMS, program), args);
    this.peers.push(peer);
    peer.id = await peer.announced("ESPALIER_PEER");
    peer.url = await peer.announced("ESPALIER_URL");
    return peer;
  }

  /** Fails unless each segment has the hash of the origin's file. */
  async compare(segments, origin = this.origin) {
    if (segments.length === 0) throw new Error("there are no segments to compare");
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
    for (const server of this.servers.splice(0)) await server.end();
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
    for (const program of [...this.peers, this.node.program, this.origin?.encoder])
      if (program) console.log(`--- ${program.name}:\n${program.log.slice(-3000)}`);
    console.log(await this.cli("channel", "tree", this.watched).catch(String));
  }

  async clear() {
    await this.tidy();
    await this.browser?.close().catch(() => undefined);
    await this.node?.program.end();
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
