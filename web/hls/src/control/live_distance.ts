/**
 * Decides how far behind live a player stays, and how it gets there. The page's own settings take precedence. Pure;
 * positions and distances are in seconds, and `now` is in ms.
 *
 * hls.js alone never catches up after a late start. A player that is far behind its distance is left where it is if
 * its viewer may have gone back on purpose.
 *
 * Each playlist is passed to `skipsToParts`, `retarget`, `skipsOutage` and `maxSpeed`, in this order. Each step needs
 * the playhead as the step before has left it.
 */
import { LEAST_HOLD_BACK } from "@espalier/client/internal";
import { HAVE_FUTURE_DATA } from "./idleness.js";

/** The highest playback rate for catching up. Viewers do not notice the difference. */
const CATCH_UP = 1.1;
/** The same for segments in parts, where viewers want to be near live. */
const CATCH_UP_IN_PARTS = 1.5;
/** How much later a part arrives through the tree than from the CDN. */
const MARGIN = 0.2;
/** A player has caught up if it is this close to its distance from live. */
const NEAR = 0.1;
/**
 * A player of parts begins so much further behind live. When a viewer joins the tree, its page needs up to a second
 * of CPU time on a slow or busy machine, and the player has to wait.
 */
const START_MARGIN = 1;
/** It catches up so long after the tree has begun to deliver, or after it has begun itself. */
const SETTLING_MS = 3_000;
const MAX_START_MS = 10_000;

/** The page's own settings, by the names of hls.js. */
export interface LatencySettings {
  readonly liveSyncDuration?: number | undefined;
  readonly liveSyncDurationCount?: number | undefined;
  readonly liveMaxLatencyDuration?: number | undefined;
  readonly liveMaxLatencyDurationCount?: number | undefined;
}

/** What a media playlist states. */
export interface Listing {
  readonly live: boolean;
  readonly targetduration: number;
  readonly holdBack: number;
  readonly partHoldBack: number;
  /** Whether it has parts, and the player takes them. */
  readonly playsParts: boolean;
  /** The media after its leading gaps, or Infinity. MediaMTX lists such gaps, and hls.js does not start in one. */
  readonly afterGaps: number;
}

/** Where a player is. */
export interface Playhead {
  readonly currentTime: number;
  readonly readyState: number;
  readonly paused: boolean;
  readonly seeking: boolean;
  readonly latency: number;
  readonly targetLatency: number | null;
  /** The oldest position that the playlist lists. */
  readonly windowStart: number;
  /** Whether the tree delivers. */
  readonly isInTree: boolean;
}

export class LiveDistance {
  /** Whether the page or its viewer has chosen a speed. hls.js would change it if it were allowed to catch up. */
  hasOwnSpeed = false;
  #isNear = false;
  #isStarting = false;
  /** When the player began to play parts, and when the tree began to deliver. */
  #beganAt: number | undefined;
  #joinedAt: number | undefined;
  /**
   * Whether the player was at its distance from live, and its viewer has neither paused nor gone back since. If it
   * is far behind then, data were missing.
   */
  #isFollowing = false;
  /** Where the player was when the last playlist arrived. */
  #position = 0;
  /** The distance from live before parts began, until the player has had its chance to skip. */
  #before = 0;

  constructor(private readonly own: LatencySettings) {}

  /** Records a new playback rate. hls.js itself chooses only those from 1 to its maximum. */
  speedChanged(speed: number, maxSpeed: number): void {
    this.hasOwnSpeed = speed < 1 || speed > maxSpeed;
  }

  stopFollowing(): void {
    this.#isFollowing = false;
  }

  /** Records a seek. hls.js itself skips forward over gaps. */
  seekedTo(position: number): void {
    if (position < this.#position) this.stopFollowing();
  }

  /**
   * Returns whether to skip to the distance from live because parts follow whole segments. Catching up would take too
   * long. This waits until the player plays, and for the second playlist with parts: hls.js applies a playlist only
   * after its event.
   */
  skipsToParts(listing: Listing, playhead: Playhead): boolean {
    if (playhead.readyState < HAVE_FUTURE_DATA || !playhead.currentTime) return false;
    const wasAtItsDistance = this.#isAtItsDistance(listing, playhead, this.#before);
    this.#before = 0;
    return wasAtItsDistance && !this.#isAtItsDistance(listing, playhead);
  }

  /** Returns the distance from live if it changes. An undefined `targetLatency` leaves it to the player again. */
  retarget(
    listing: Listing,
    playhead: Playhead,
    now: number,
  ): { targetLatency: number | undefined } | undefined {
    const { live, playsParts, partHoldBack, holdBack, targetduration } = listing;
    const isNear = live && playsParts && partHoldBack > 0;
    const isStarting = isNear && this.#starts(playhead, now);
    if (isNear === this.#isNear && isStarting === this.#isStarting) return undefined;
    // Parts reach up to a segment further than whole segments.
    if (!this.#isNear) this.#before = (playhead.targetLatency ?? 0) + targetduration;
    this.#isNear = isNear;
    this.#isStarting = isStarting;
    const { liveSyncDuration, liveSyncDurationCount } = this.own;
    // Once a distance is set, hls.js no longer looks at the one that the stream states.
    const stated = liveSyncDurationCount === undefined && holdBack > 0 ? holdBack : undefined;
    return { targetLatency: isNear ? this.#near(listing) : (liveSyncDuration ?? stated) };
  }

  /**
   * Returns whether to skip because a player of parts had stopped for so long that it would not catch up. It must have
   * data again, or none can come, because its position is no longer listed. hls.js alone stays behind, and so do
   * viewers without a tree. The page's own maximum takes precedence.
   */
  skipsOutage(listing: Listing, playhead: Playhead): boolean {
    const { currentTime, readyState, seeking, windowStart, isInTree } = playhead;
    // The playlist may arrive before the event of a seek.
    this.seekedTo(currentTime);
    const isAtItsDistance = this.#isAtItsDistance(listing, playhead);
    this.#position = currentTime;
    if (isAtItsDistance) {
      // Until the new position plays, hls.js may still return the distance of the old one.
      if (!seeking) this.#isFollowing = isInTree && !this.hasOwnSpeed;
      return false;
    }
    const { liveMaxLatencyDuration, liveMaxLatencyDurationCount } = this.own;
    const hasMaximum = (liveMaxLatencyDuration ?? liveMaxLatencyDurationCount) !== undefined;
    const hasData = readyState >= HAVE_FUTURE_DATA || currentTime < windowStart;
    const maySkip = this.#isNear && this.#isFollowing && hasData && !hasMaximum;
    return maySkip && isFarBehind(listing, playhead);
  }

  /**
   * Returns how fast hls.js may play: faster only while the player is a little late. While hls.js may choose a speed,
   * it sets the speed again and again.
   */
  maxSpeed(listing: Listing, playhead: Playhead): number {
    const { latency, targetLatency } = playhead;
    // A player that is further behind has gone back, or was paused.
    const isLate = latency - (targetLatency ?? latency) > NEAR && !isFarBehind(listing, playhead);
    if (!listing.live || !isLate || this.hasOwnSpeed || this.#isStarting) return 1;
    return this.#isNear ? CATCH_UP_IN_PARTS : CATCH_UP;
  }

  /** Returns how far behind live to play parts. */
  #near({ partHoldBack, targetduration, afterGaps }: Listing): number {
    const {
      liveSyncDuration,
      liveSyncDurationCount: count,
      liveMaxLatencyDuration,
      liveMaxLatencyDurationCount: maxCount = Infinity,
    } = this.own;
    const counted =
      count === undefined
        ? Math.max(partHoldBack, LEAST_HOLD_BACK / 1_000) + MARGIN
        : count * targetduration;
    const near = liveSyncDuration ?? counted;
    if (!this.#isStarting) return near;
    // If the distance exceeded the page's maximum, hls.js would skip forward.
    const spare = (liveMaxLatencyDuration ?? maxCount * targetduration) - near - START_MARGIN;
    return Math.min(near + Math.min(START_MARGIN, Math.max(0, spare)), afterGaps - MARGIN);
  }

  /** Whether the player and the tree are still starting. */
  #starts({ isInTree }: Playhead, now: number): boolean {
    this.#beganAt ??= now;
    if (isInTree) this.#joinedAt ??= now;
    return now < Math.min(this.#beganAt + MAX_START_MS, (this.#joinedAt ?? Infinity) + SETTLING_MS);
  }

  /** Whether the player plays, and has neither gone back nor fallen far behind. */
  #isAtItsDistance(
    listing: Listing,
    playhead: Playhead,
    distance = playhead.targetLatency,
  ): boolean {
    const { paused, currentTime, latency } = playhead;
    const plays = !paused && currentTime > 0 && currentTime >= this.#position;
    return plays && latency < (distance ?? 0) + listing.targetduration;
  }
}

/** Whether the player is too far behind to catch up by playing faster. */
function isFarBehind({ targetduration }: Listing, { latency, targetLatency }: Playhead): boolean {
  const target = targetLatency ?? latency;
  return latency - target >= target + targetduration;
}

/**
 * Whether hls.js should forget the parts that it knows. It loads no segment without parts, such as an ad, while it
 * knows of older parts.
 */
export const forgetsParts = (lastInParts: number, last: number, isInTree: boolean): boolean =>
  isInTree && lastInParts < last;

/** Whether a player is so far behind live that whole segments will do, if only those are shared. */
export const needsNoParts = (targetLatency: number, targetduration: number): boolean =>
  targetLatency >= 3 * targetduration;
