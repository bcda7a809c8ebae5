// Some viewers of a channel take segments in parts, and others take them whole. One of the former,
// the bridge, feeds the others too, so the CDN delivers the stream once. When a native bridge ends,
// a browser takes its place.
import { Tally, flawless, player, playOn } from "../players.mjs";
import { OriginInParts } from "../origin_in_parts.mjs";
import { until } from "../processes.mjs";

const SEGMENTS = 10;

/** Waits until the given peer is the bridge, and all other viewers of whole segments are below it. */
const isBridge = (stage, id) =>
  until(`${id} is the bridge`, async () => {
    const text = await stage.cli("channel", "tree", stage.watched, "--format", "json");
    const whole = JSON.parse(text).filter(({ track }) => !track.endsWith("-parts"));
    const fed = whole.filter(({ source }) => source === "cdn");
    return whole.length > 1 && fed.length === 1 && fed[0].peer === id;
  });

/** Fails if the CDN delivers more than one copy of the stream to these viewers and the bridge. */
async function takeOneCopy(stage, say, tabs, origin) {
  const tally = await Tally.start(stage, tabs, origin);
  await playOn(tabs, SEGMENTS);
  const offload = await tally.offload();
  const copies = tabs.length * (1 - offload / 100);
  say(`${tabs.length} browsers: ${copies.toFixed(2)} copies from the CDN`);
  if (copies > 1.3) throw new Error(`the CDN delivers ${copies} copies`);
}

export default async function lowLatencyMixed(stage, say) {
  const origin = await stage.serve(new OriginInParts());
  await stage.channel("mixed-in-parts", origin);
  const native = await stage.native();
  const others = [];
  for (let count = 0; count < 2; count++)
    others.push(await player(stage, { fed: "by anyone", whole: "" }));
  await isBridge(stage, native.id);
  await takeOneCopy(stage, say, others, origin);

  const near = await player(stage, { fed: "by a peer" });
  await native.end();
  await isBridge(stage, await near.evaluate(() => window.espalier.peer));
  await takeOneCopy(stage, say, [near, ...others], origin);
  await flawless(stage, [near, ...others], origin);
}
