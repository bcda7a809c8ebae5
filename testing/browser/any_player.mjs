// Opens unchanged players with the script for any player, and checks what they get.
import { Origin } from "./origin.mjs";
import { playOn, plays } from "./players.mjs";
import { until } from "./processes.mjs";

/** Starts an origin of the scene's own. It ends with the scene. `beside` gets its directory first. */
export async function ownOrigin(stage, stream, beside) {
  const directory = await stage.folder();
  beside?.(directory);
  return stage.serve(new Origin(directory, stream));
}

/** ffmpeg suggests to stay one segment behind live. Players stall then, also without the tree. */
export const threeSegments = (text) =>
  text.replace(/(?<=suggestedPresentationDelay=")[^"]*/, "PT6S");

export const mpdOf = (playlist) => new URL("live.mpd", playlist).href;

/** The settings with which DASH players stay three segments behind live. ffmpeg suggests one. */
const BEHIND = {
  shaka: {
    manifest: { defaultPresentationDelay: 6, dash: { ignoreSuggestedPresentationDelay: true } },
  },
  dashjs: { streaming: { delay: { liveDelay: 6 } } },
};
export const behind = (player) => JSON.stringify(BEHIND[player] ?? {});

/** Opens a viewer and waits until it plays. `options` go to the page. */
export async function anyPlayer(stage, player, { browser, ...options } = {}) {
  const tab = await stage.viewer("any", { player, consent: "share", ...options }, browser);
  await plays(tab);
  return tab;
}

export const joins = (tab) =>
  until("it joins", () => tab.evaluate(() => window.espalier.viewer.hasSession));

const counts = (tab) =>
  tab.evaluate(() => ({ ...window.espalier.totals, played: window.state.bytes }));

/**
 * Waits until a viewer plays four segments in a row that come from other viewers, and not from the
 * CDN. Returns their share in percent.
 */
export async function fedByPeers(tab) {
  let share;
  await until(
    "it plays from other viewers",
    async () => {
      const before = await counts(tab);
      await playOn([tab], 4);
      const { fromCdn, fromPeers, played } = await counts(tab);
      share = Math.round(100 * (1 - (fromCdn - before.fromCdn) / (played - before.played)));
      // The script does not count what the player reads past it.
      const isUsed = await tab.evaluate(
        () => window.espalier.diagnose() === "Espalier takes part.",
      );
      return share >= 90 && fromPeers > before.fromPeers && isUsed;
    },
    90,
  );
  return share;
}

/** Fails unless the CDN sends at most so many copies of what the first viewer plays meanwhile. */
export async function copiesFromCdn(stage, origin, tabs, most) {
  const carried = () => origin.carried.get(stage.watched);
  const [before, { played }] = [carried(), await counts(tabs[0])];
  await playOn(tabs, 12);
  const copies = (carried() - before) / ((await counts(tabs[0])).played - played);
  if (!(copies <= most)) throw new Error(`the CDN has sent ${copies.toFixed(2)} copies`);
  return copies.toFixed(2);
}

export const says = (tab, text) =>
  until(`the console says "${text}"`, () => tab.log.some((line) => line.includes(text)));

export const workers = (tab) =>
  tab.evaluate(async () => (await window.navigator.serviceWorker.getRegistrations()).length);
