/** Decides what the state of hls.js means for a viewer's presence. Pure. */
import { REACH_MS, STARTING_BUFFER, TWICE_DIVISOR, type Idleness } from "@espalier/client/internal";

/** The `readyState` of a media element that can play on. */
export const HAVE_FUTURE_DATA = 3;

/** The state of a media element. */
export interface Playback {
  readonly paused: boolean;
  readonly autoplay: boolean;
  readonly readyState: number;
}

/** Returns why nobody watches the channel, or undefined if somebody does. */
export function idlenessOf(
  isOurs: boolean,
  isLoading: boolean,
  playback: Playback | undefined,
): Idleness | undefined {
  if (!isOurs) return { why: "hls.js has loaded another stream", outlook: "gone" };
  if (!playback) return { why: "hls.js has no media element", outlook: "detached" };
  if (!isLoading) return { why: "hls.js has stopped loading", outlook: "paused" };
  const begins = playback.autoplay && playback.readyState < HAVE_FUTURE_DATA;
  return playback.paused && !begins ? { why: "playback is paused", outlook: "paused" } : undefined;
}

/**
 * Returns whether a player has enough with a segment that is so many seconds `behind` live. With less than the newest
 * one, it would stall if the network or the CPU is busy. Far behind live, it would load minutes from the CDN meanwhile.
 */
export const hasEnough = (isNewest: boolean, behind: number, readyState = 0): boolean =>
  behind * 1_000 > REACH_MS ? readyState >= HAVE_FUTURE_DATA : isNewest;

/**
 * Returns whether a player can wait for the tree before it has the newest segment: it has begun to play, and
 * downloads a segment in a small share of its duration.
 */
export const isAhead = (bufferMs: number, load: number): boolean =>
  bufferMs >= STARTING_BUFFER && load * TWICE_DIVISOR < 1;
