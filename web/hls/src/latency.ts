/** The shell of {@link LiveDistance}. */
import { lastOf } from "@espalier/client/internal";
import type Hls from "hls.js";
import type { HlsConfig, LevelDetails } from "hls.js";
import {
  LiveDistance,
  forgetsParts,
  type Listing,
  type Playhead,
} from "./control/live_distance.js";
import { classOf } from "./watched_player.js";

/**
 * Keeps a player at its distance from live. `own` is the page's configuration, and `isInTree` returns whether the
 * tree delivers.
 */
export function stayNear(hls: Hls, own: Partial<HlsConfig>, isInTree: () => boolean): void {
  const distance = new LiveDistance(own);
  const { config } = hls;
  let media: HTMLMediaElement | undefined;

  const playhead = (): Playhead => {
    const { currentTime = 0, readyState = 0, paused = true, seeking = false } = media ?? {};
    const { latency, targetLatency } = hls;
    const windowStart = hls.levels[hls.loadLevel]?.details?.fragmentStart ?? 0;
    return {
      currentTime,
      readyState,
      paused,
      seeking,
      latency,
      targetLatency,
      windowStart,
      isInTree: isInTree(),
    };
  };
  const skip = (): void => {
    const { liveSyncPosition: nearer } = hls;
    if (nearer !== null && media && media.currentTime < nearer) media.currentTime = nearer;
  };
  const setMaxSpeed = (speed: number): void => {
    if (own.maxLiveSyncPlaybackRate !== undefined || config.maxLiveSyncPlaybackRate === speed)
      return;
    config.maxLiveSyncPlaybackRate = speed;
    // With this maximum, hls.js does not set the speed back to 1.
    if (speed === 1 && media && !distance.hasOwnSpeed) media.playbackRate = 1;
  };
  const listeners = Object.entries({
    ratechange: () => {
      distance.speedChanged(media?.playbackRate ?? 1, config.maxLiveSyncPlaybackRate);
      if (distance.hasOwnSpeed) setMaxSpeed(1);
    },
    pause: () => {
      distance.stopFollowing();
    },
    seeking: () => {
      distance.seekedTo(media?.currentTime ?? 0);
    },
  });

  const { LEVEL_LOADED, MEDIA_ATTACHED, MEDIA_DETACHING } = classOf(hls).Events;
  hls.on(MEDIA_ATTACHED, (_, attached) => {
    media = attached.media;
    for (const [type, listener] of listeners) media.addEventListener(type, listener);
  });
  hls.on(MEDIA_DETACHING, () => {
    for (const [type, listener] of listeners) media?.removeEventListener(type, listener);
    media = undefined;
  });
  hls.on(LEVEL_LOADED, (_, { details }) => {
    const lastInParts = lastOf(details.partList ?? [])?.fragment.sn ?? Infinity;
    if (forgetsParts(lastInParts, details.endSN, isInTree())) details.partList = null;
    const listing = listingOf(details, config.lowLatencyMode);
    if (distance.skipsToParts(listing, playhead())) skip();
    const change = distance.retarget(listing, playhead(), performance.now());
    // Older versions of hls.js do not allow this. They stay at the distance that the stream states.
    if (change) Reflect.set(hls, "targetLatency", change.targetLatency);
    if (distance.skipsOutage(listing, playhead())) skip();
    setMaxSpeed(distance.maxSpeed(listing, playhead()));
  });
}

function listingOf(details: LevelDetails, takesParts: boolean): Listing {
  const { live, targetduration, holdBack, partHoldBack, partList, fragments, edge } = details;
  const first = fragments[0]?.gap ? fragments.find(({ gap }) => !gap) : undefined;
  const afterGaps = first ? edge - first.start : Infinity;
  const playsParts = takesParts && partList !== null;
  return { live, targetduration, holdBack, partHoldBack, playsParts, afterGaps };
}
