// Viewers who start an event over, replay it or watch a recording get most of it from other viewers.
// One that returns to live is in the tree again. The time of a seek is only printed.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { LIGHT, Origin } from "../origin.mjs";
import { flawless, playOn, plays } from "../players.mjs";
import { until } from "../processes.mjs";

const SECONDS = 600;
const CDN_DELAY_MS = 80;
const SEEKS = 9;
/** How far the API's time-shifted part may be from the pages'. Segments before a session count as live. */
const TOLERANCE = 0.15;

/** Lists a finished encoding as an event from `began` until `ended`, or else as a recording. */
class EventOrigin extends Origin {
  constructor(directory) {
    const words = LIGHT.words
      .replaceAll("-re ", "")
      .replace("-f lavfi -i sine", "-threads 1")
      .replace(
        "-hls_list_size 15",
        `-t ${SECONDS} -hls_playlist_type event -master_pl_name master.m3u8`,
      );
    super(directory, {
      ...LIGHT,
      words,
      playlist: "master.m3u8",
      rewrite: (text) => this.listed(text),
    });
  }

  async start() {
    await super.start();
    await until("the event is encoded", () => !this.encoder.running, 180);
  }

  /** The number of segments in the event so far. */
  get count() {
    return 4 + Math.floor(((this.ended ?? Date.now()) - this.began) / 2000);
  }

  listed(text) {
    if (!this.began) return text.replace("EVENT", "VOD");
    const listed = text.split("#EXTINF", this.count + 1).join("#EXTINF");
    return listed + (this.ended ? "#EXT-X-ENDLIST\n" : "");
  }

  async answer(request, response) {
    if (request.url.endsWith(".ts")) await sleep(CDN_DELAY_MS);
    return super.answer(request, response);
  }
}

/** Returns the time from a seek until its first frame, in ms. Negative positions count from the end. */
const seek = (tab, to) =>
  tab.evaluate(async (to) => {
    const video = document.querySelector("video");
    const began = performance.now();
    video.currentTime = to < 0 ? video.duration + to : to;
    await new Promise((resolve) => (video.onseeked = resolve));
    return performance.now() - began;
  }, to);

/** Returns the segments that a page has received, and whether it has requested each from the CDN. */
const fragmentsOf = (tab) =>
  tab.evaluate(() => {
    const requested = performance
      .getEntriesByType("resource")
      .map(({ name }) => name.split("#")[0]);
    return window.state.fragments.map((fragment) => ({
      ...fragment,
      isFromCdn: requested.includes(fragment.uri),
    }));
  });

/** Returns the percentage of the segments from the first on that have come from other viewers. */
async function offload(tab) {
  const all = await fragmentsOf(tab);
  const played = all.slice(all.findIndex(({ uri }) => uri.endsWith("seg-0.ts")));
  return (100 * played.filter(({ isFromCdn }) => !isFromCdn).length) / played.length;
}
const isInTree = (tab) =>
  tab.evaluate("(window.espalier.viewer ?? window.espalier).statistics()?.sources.length");
const reaches = (tab, time) =>
  until(`it reaches ${time} s`, () => tab.evaluate(`video.currentTime > ${time}`), 90);
const ask = async (stage, ...words) =>
  JSON.parse(await stage.cli(...words, stage.watched, "--format", "json"));
const close = (tabs) => Promise.all(tabs.map((tab) => tab.context().close()));

async function open(stage, page, options) {
  const tab = await stage.viewer(page, { player: "hlsjs", consent: "share", ...options });
  await plays(tab);
  return tab;
}

/** Lets viewers watch from the beginning, one after the other, and returns them. */
async function share(stage, origin, page, count, say) {
  const tabs = [];
  while (tabs.length < count) {
    tabs.push(await open(stage, page));
    if (origin.began && !origin.ended) await seek(tabs.at(-1), 0);
  }
  await reaches(tabs.at(-1), origin.began ? 20 : 40);
  await flawless(stage, tabs, origin);
  const shares = await Promise.all(tabs.map(offload));
  const mean = Math.round(shares.reduce((sum, share) => sum + share) / count);
  say(`${mean} % from other viewers (${shares.map(Math.round).join(", ")})`);
  assert.ok(mean >= 60);
  return tabs;
}

/** Returns the median times of a seek, with Espalier and without. */
async function seeks(stage, page) {
  const tabs = [await open(stage, page), await open(stage, page, { alone: "" })];
  // Both must still lack what they seek to.
  for (const tab of tabs) await tab.evaluate("hls.config.maxMaxBufferLength = 20");
  const times = [[], []];
  for (let turn = 0; turn < SEEKS; turn++)
    for (const [index, tab] of tabs.entries()) {
      const to = SECONDS - (turn + 2) * 50;
      times[index].push(await seek(tab, to));
      await reaches(tab, to + 1.5);
    }
  await close(tabs);
  return times.map((all) => Math.round(all.sort((a, b) => a - b)[SEEKS >> 1]));
}

/**
 * Returns the bytes that viewers have received, and those of them that came from other viewers. With `edge`,
 * it counts only the segments before that one, from the viewer's first request for the beginning on.
 */
async function received(tabs, edge) {
  const sum = (fragments) => fragments.reduce((total, { bytes }) => total + bytes, 0);
  const number = ({ uri }) => Number(/(\d+)\.ts/.exec(uri)[1]);
  const isBehind = (fragment, index, all) =>
    number(fragment) < edge && index >= all.findIndex((other) => number(other) === 0);
  const fragments = (await Promise.all(tabs.map(fragmentsOf))).flatMap((all) =>
    edge === undefined ? all : all.filter(isBehind),
  );
  return { all: sum(fragments), fromPeers: sum(fragments.filter(({ isFromCdn }) => !isFromCdn)) };
}

/** Fails unless the API's time-shifted part of the traffic is what the pages have seen. */
async function reportsShiftedPart(stage, all, shifted, say) {
  const seen = [shifted.fromPeers / all.fromPeers, shifted.all / all.all];
  const agree = async () => {
    const { audience } = await ask(stage, "channel", "get");
    const { total } = await ask(stage, "report");
    const said = [
      audience.shifted_bytes_from_peers / audience.bytes_from_peers,
      total.shifted_bytes_received / total.bytes_received,
    ];
    const [api, pages] = [said, seen].map((parts) => parts.map((part) => part.toFixed(2)));
    const words = `time-shifted part in the audience and the report: ${api}; by the pages: ${pages}`;
    assert.ok(
      said.every((part, index) => Math.abs(part - seen[index]) <= TOLERANCE),
      words,
    );
    return words;
  };
  say(await until("the last reports have arrived", agree, 30));
}

async function event(stage, origin, page, say) {
  [origin.began, origin.ended] = [Date.now(), undefined];
  await stage.channel(`event-${page}`, origin);
  const live = await Promise.all([open(stage, page), open(stage, page)]);
  await reaches(live[0], 55);
  const late = await share(stage, origin, page, 2, say.bind(null, "start-over:"));
  const edge = origin.count - 3;
  await seek(late[0], -6);
  await until("it is back in the tree", () => isInTree(late[0]));
  await playOn([late[0]], 3);
  await flawless(stage, [...live, ...late], origin);
  origin.ended = Date.now();
  await until("the event ends", () => live[0].evaluate("video.ended"));
  const replaying = await share(stage, origin, page, 2, say.bind(null, "replay:"));
  const tabs = [...live, ...late, ...replaying];
  const all = await received(tabs);
  const before = await received(late, edge);
  const after = await received(replaying, Infinity);
  const shifted = { all: before.all + after.all, fromPeers: before.fromPeers + after.fromPeers };
  await close(tabs);
  await reportsShiftedPart(stage, all, shifted, say);
}

async function recording(stage, origin, page, say) {
  origin.began = undefined;
  await stage.channel(`recording-${page}`, origin);
  const tabs = await share(stage, origin, page, 5, say.bind(null, "recording:"));
  await close(tabs);
  const [ours, alone] = await seeks(stage, page);
  say(`a seek takes ${ours} ms, and ${alone} ms with hls.js alone`);
}

export default async function timeShift(stage, say) {
  const origin = await stage.serve(new EventOrigin(await stage.folder()));
  for (const [name, page] of Object.entries({ adapter: "player", script: "any" }))
    for (const watch of [event, recording]) await watch(stage, origin, page, say.bind(null, name));
}
