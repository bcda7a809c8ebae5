/**
 * Loads the stream again where hls.js alone would stop for good: when a restarted packager counts from
 * the beginning, and when the channel's origin has moved and the old URL fails.
 */
import { lastOf } from "@espalier/client/internal";
import type Hls from "hls.js";
import type { LevelDetails } from "hls.js";
import { classOf } from "./watched_player.js";

/** The least time between two reloads, in ms. */
const PAUSE_MS = 5_000;

export interface Channel {
  /** Returns its URL as of the session's start, while the player shows it. */
  readonly origin: () => string | undefined;
  /** Asks a node for its present URL. */
  readonly lookUp: () => Promise<string>;
  /** Called with the URL that is about to be loaded. */
  readonly moves: (url: string) => void;
}

export function followRestarts(hls: Hls, { origin, lookUp, moves }: Channel): void {
  const { Events } = classOf(hls);
  const newest = new WeakMap<object, LevelDetails>();
  let [reloadedAt, wasAtOrigin, mayLookUp] = [-Infinity, false, false];
  const reload = (url: string | null): void => {
    if (!url || !origin() || performance.now() < reloadedAt + PAUSE_MS) return;
    reloadedAt = performance.now();
    // hls.js is still handling the playlist.
    queueMicrotask(() => {
      const { media } = hls;
      const plays = media && !media.paused;
      if (hls.url === null) return;
      moves(url);
      keepTracks(hls);
      hls.loadSource(url);
      if (!hls.config.autoStartLoad) hls.startLoad();
      if (plays) media.play().catch(() => undefined);
    });
  };
  const loaded = (playlist: object, details: LevelDetails): void => {
    const before = newest.get(playlist);
    wasAtOrigin ||= hls.url === origin();
    mayLookUp = true;
    if (before?.live && beginsAgain(before, details)) reload(hls.url);
    else if (!before || details.endSN > before.endSN) newest.set(playlist, details);
  };
  hls.on(Events.LEVEL_LOADED, (_, { levelInfo, details }) => {
    loaded(levelInfo, details);
  });
  hls.on(Events.AUDIO_TRACK_LOADED, (_, { track, details }) => {
    loaded(track, details);
  });
  hls.on(Events.ERROR, (_, error) => {
    const { details, context, response } = error;
    if (!/^(level|audioTrack)(Load|Parsing)/.test(details)) return;
    const follow = (url: string): void => {
      if (url !== hls.url) reload(url);
    };
    // Each playlist that loads allows one lookup, so a failing CDN does not flood the nodes.
    if (wasAtOrigin && mayLookUp) lookUp().then(follow, () => undefined);
    mayLookUp = false;
    // A restarted packager refuses to wait for a segment far ahead, and may list other names.
    if (context?.deliveryDirectives && response?.code === 400) reload(hls.url);
    // hls.js decides whether it gives up only after this listener.
    queueMicrotask(() => {
      if (error.fatal && details.includes("Parsing")) reload(hls.url);
    });
  });
}

/** Selects the present audio and subtitles again after the next load, in which hls.js forgets them. */
function keepTracks(hls: Hls): void {
  const audio = hls.audioTracks[hls.audioTrack]?.name;
  const subtitles = hls.subtitleTracks[hls.subtitleTrack]?.name;
  hls.once(classOf(hls).Events.LEVEL_LOADED, () => {
    // hls.js ignores -1 for the audio, and turns the subtitles off for it.
    hls.audioTrack = hls.audioTracks.findIndex(({ name }) => name === audio);
    hls.subtitleTrack = hls.subtitleTracks.findIndex(({ name }) => name === subtitles);
  });
}

/** Whether a playlist counts anew. An outdated cache has lower numbers too, but not for long. */
export function beginsAgain(before: LevelDetails, now: LevelDetails): boolean {
  if (now.endSN >= before.endSN) return false;
  const [old, date] = [before, now].map(({ fragments }) => lastOf(fragments)?.programDateTime);
  return old && date ? date > old : before.age > 3 * before.targetduration;
}
