// Opens viewers with hls.js for the scenes, and checks how they play.
import { until } from "./processes.mjs";

export const statistics = (tab) => tab.evaluate(() => window.espalier.statistics());
const fragments = (tab) => tab.evaluate(() => window.state.fragments);

/** Returns the id of the peer that feeds a viewer, or undefined. */
export const fedBy = async (tab) => (await statistics(tab))?.sources[0]?.source?.peer;

/** Returns whether a viewer gets segments in parts from the tree, and nothing else. */
export const takesParts = async (tab) => {
  const { sources } = (await statistics(tab)) ?? { sources: [] };
  return sources.length > 0 && sources.every(({ track }) => track.endsWith("-parts"));
};

export const idOf = (tab) => tab.evaluate(() => window.espalier.peer);

export const plays = (tab) =>
  until("it plays", async () => (await tab.evaluate(() => window.played?.())) > 15);

/**
 * Opens a viewer and waits until it plays. `fed` says which source to wait for: "by a peer", "by
 * the CDN", or any other text for either. `options` go to the page.
 */
export async function player(
  stage,
  { fed = "by a peer", hideable = false, browser, ...options } = {},
) {
  const tab = await (hideable
    ? stage.hideableViewer(options)
    : stage.viewer("player", options, browser));
  await plays(tab);
  if (fed === "by a peer") await until("fed by a peer", () => fedBy(tab));
  if (fed === "by the CDN")
    await until("a root", async () => (await statistics(tab))?.sources[0]?.source === "cdn");
  return tab;
}

/** Waits until each viewer has received `count` more segments. */
export async function playOn(tabs, count) {
  const received = (tab) => tab.evaluate(() => window.state.fragments.length);
  const before = await Promise.all(tabs.map(received));
  for (const [index, tab] of tabs.entries())
    await until(
      `viewer ${index} gets ${count} segments more`,
      async () => (await received(tab)) >= before[index] + count,
    );
}

/** Fails if a viewer has stalled, or if hls.js has received other bytes than the origin's. */
export async function flawless(stage, tabs, origin = stage.origin) {
  for (const [index, tab] of tabs.entries()) {
    await stage.compare(await fragments(tab), origin);
    const { stalls, errors } = await tab.evaluate(() => window.state);
    if (stalls > 0) throw new Error(`viewer ${index} stalled ${stalls} times: ${errors}`);
  }
}

/**
 * Compares viewers with hls.js alone while each receives `count` more segments. They must show new
 * pictures, and all but the first must get at least `least` percent of the stream from other viewers.
 * They must stall no longer than hls.js alone, and be at most `further` seconds further behind live.
 */
export async function compareWithPlain(stage, say, options) {
  const { tabs, plain, origin, count, further, least = 50 } = options;
  const all = [plain, ...tabs];
  const before = await Promise.all(all.map(figures));
  await playOn(all, count);
  const after = await Promise.all(all.map(figures));
  for (const tab of all) await stage.compare(await fragments(tab), origin);
  const viewers = after.map(({ pictures, bytes, fromPeers, behind, stalls, stalledMs }, index) => {
    const from = before[index];
    const share = Math.round((100 * (fromPeers - from.fromPeers)) / (bytes - from.bytes));
    const who = index === 0 ? "hls.js alone" : `viewer ${index}`;
    const stalled = `${stalls - from.stalls} stalls, ${from.stalls} before`;
    say(`${who}: ${behind.toFixed(1)} s behind live, ${stalled}, ${share} % from others`);
    return {
      who,
      share,
      behind,
      stalls: stalls - from.stalls,
      stalledMs: Math.round(stalledMs - from.stalledMs),
      pictures: pictures - from.pictures,
    };
  });
  const [alone, ...others] = viewers;
  for (const { who, pictures } of others)
    if (pictures === 0) throw new Error(`${who} shows no new pictures`);
  for (const { who, share } of others.slice(1))
    if (!(share >= least)) throw new Error(`${who} got only ${share} % from others`);
  for (const { who, stalls, stalledMs, behind } of others) {
    if (stalls > 0 && alone.stalls === 0)
      throw new Error(`${who} stalls, and hls.js alone does not`);
    if (stalledMs > alone.stalledMs)
      throw new Error(`${who} stalls for ${stalledMs} ms, and hls.js alone for ${alone.stalledMs}`);
    if (behind > alone.behind + further) throw new Error(`${who} is too far behind live`);
  }
}

const figures = (tab) =>
  tab.evaluate(() => ({
    pictures: window.played(),
    stalls: window.state.stalls,
    stalledMs: window.stalledMs(),
    bytes: window.state.bytes,
    fromPeers: window.player.totals.fromPeers,
    behind: window.hls.latency,
  }));

/** Measures what an audience plays from now on, and how much of it the CDN does not deliver. */
export class Tally {
  #played = 0;
  #before = new Map();

  static async start(stage, tabs, origin = stage.origin) {
    const tally = new Tally();
    const { watched } = stage;
    tally.carried = () => origin.carried.get(watched) ?? 0;
    tally.from = tally.carried();
    for (const tab of tabs) tally.#before.set(tab, await bytesOf(tab));
    return tally;
  }

  joins(tab) {
    this.#before.set(tab, 0);
  }

  async leaves(tab) {
    this.#played += (await bytesOf(tab)) - this.#before.get(tab);
    this.#before.delete(tab);
  }

  /** Returns the offload in percent. */
  async offload() {
    const carried = this.carried() - this.from;
    for (const tab of [...this.#before.keys()]) await this.leaves(tab);
    if (this.#played === 0) throw new Error("nothing was played");
    return (100 * (1 - carried / this.#played)).toFixed(1);
  }
}

/**
 * Fails unless the offload in the API is the one that the origin has counted, within two percentage
 * points. `names` are the channel's names at the origin, if its URL has changed.
 */
export async function honest(stage, say, origin = stage.origin, names = [stage.watched]) {
  const count = (sum, name) => sum + (origin.carried.get(name) ?? 0);
  const agree = async () => {
    const channel = await stage.cli("channel", "get", stage.watched, "--format", "json");
    const { bytes_from_cdn: cdn, bytes_from_peers: peers } = JSON.parse(channel).audience;
    const all = cdn + peers;
    const carried = names.reduce(count, 0);
    const [said, counted] = [cdn, carried].map((bytes) => (100 * (1 - bytes / all)).toFixed(1));
    const words = `offload ${said} % by the API, ${counted} % by the origin`;
    if (!(Math.abs(said - counted) <= 2)) throw new Error(words);
    return words;
  };
  // Viewers report every few seconds.
  say(await until("the API's offload matches the origin's", agree, 30));
}

const bytesOf = (tab) => tab.evaluate(() => window.state.bytes);
