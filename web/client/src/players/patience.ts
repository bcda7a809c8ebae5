/**
 * How long a player's request waits for the tree. Pure; times are in ms.
 *
 * An object that is not signed yet is awaited until the CDN would only just be in time, within a limit. After
 * that, the relay engine has the deadline, and decides when to ask the CDN. The request itself is given up only
 * if the chunks stop, or if they are late and the player could switch down.
 */
import {
  HIDDEN_SHARE,
  LEAST_LIMIT,
  LONGEST_ADAPTIVE,
  LONGEST_FIXED,
  LONGEST_LATE,
  RESERVE,
  SILENCE,
  WATCHDOG_PART,
  WATCHDOG_SEGMENT,
  WATCHDOG_SPARING,
} from "../constants/proxy/patience.js";
import { isInParts } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import type { Rate, Rung } from "./rate.js";

/** The situation of one request at one moment. */
export interface Patience {
  readonly now: number;
  readonly rate: Rate;
  readonly rung: Rung;
  /** The time until the player needs the object. */
  readonly bufferMs: number;
  /** Whether the CDN would not help with a late object. */
  readonly sparesCdn: boolean;
  /** Behind live, the relay engine decides how much of the buffer to spend. */
  readonly isShifted: boolean;
  /** Whether the player does not take a wait for a slow connection. */
  readonly hidesWait: boolean;
  /** How late the page's timers have lately been at most. */
  readonly lag: number;
}

/** Returns how long the tree may still take for an object like this one. */
export function timeLeft(patience: Patience, object: Descriptor, waited: number): number {
  const { rate, rung, bufferMs, sparesCdn } = patience;
  if (sparesCdn) return limit(patience, object, LONGEST_FIXED) - waited;
  const fromCdn = Math.min(rate.timeFor(object), object.durationMs / 2);
  const longest = rung.lower ? LONGEST_ADAPTIVE : LONGEST_FIXED;
  const most = hurries(patience, object) ? fromCdn : limit(patience, object, longest);
  return Math.min(bufferMs - fromCdn - RESERVE, most - waited);
}

/** Returns how long a busy page waits for its turns: at a request, at its response, and twice in the player. */
const turnsOf = ({ lag, sparesCdn }: Patience, object: Descriptor): number =>
  sparesCdn || isPart(object) ? 0 : lag * 4;

/** Whether a busy page must begin its own download now, because the relay engine has not. */
export const isDue = (patience: Patience, object: Descriptor): boolean =>
  turnsOf(patience, object) > Math.max(RESERVE, patience.bufferMs - RESERVE);

/** Returns the deadline for the relay engine. */
export function within(patience: Patience, object: Descriptor, waited: number): number {
  const { rate, bufferMs, sparesCdn, isShifted } = patience;
  if (sparesCdn || isShifted || isPart(object)) return bufferMs;
  // The engine allows for the time that the CDN needs, and finishes half a segment early to protect the
  // buffer. Neither may shorten a wait that is limited only for the sake of the player's estimate.
  const margin = rate.timeFor(object) + Math.max(RESERVE, object.durationMs / 2);
  const needed = Math.max(0, bufferMs - turnsOf(patience, object));
  return Math.min(needed, timeLeft(patience, object, waited) + margin);
}

/** Returns how long the relay engine may make no progress with an object. */
export function watchdog({ sparesCdn }: Patience, object: Descriptor): number {
  if (sparesCdn) return WATCHDOG_SPARING;
  return isPart(object) ? WATCHDOG_PART : WATCHDOG_SEGMENT;
}

/** Whether the object's progress shows a slow connection in time for the player to switch down. */
export const isWatched = ({ rung }: Patience, object: Descriptor): boolean =>
  rung.lower !== undefined && !isPart(object);

/** Whether the CDN should take over, after this time in all and this longest `silence`. */
export function isLate(
  patience: Patience,
  object: Descriptor,
  waited: number,
  silence: number,
): boolean {
  const isSilent = silence > SILENCE + patience.rate.usualWaitMs;
  const isSlow = isSilent || isOverdue(patience, object, waited);
  return isWatched(patience, object) && !patience.sparesCdn && isSlow;
}

export const isOverdue = (patience: Patience, object: Descriptor, waited: number): boolean =>
  waited > limit(patience, object, LONGEST_LATE);

/** Whether a wait would keep the player from switching up, and the CDN has room. */
export function hurries(patience: Patience, object: Descriptor): boolean {
  const { now, rate, rung, sparesCdn, hidesWait } = patience;
  return !sparesCdn && !hidesWait && !isPart(object) && rate.isClimbing(rung, now);
}

function limit({ hidesWait, bufferMs }: Patience, object: Descriptor, longest: number): number {
  const hidden = hidesWait ? bufferMs * HIDDEN_SHARE : 0;
  return Math.max(Math.max(object.durationMs, hidden) * longest, LEAST_LIMIT);
}

export const isPart = ({ key }: Descriptor): boolean => isInParts(key.track);
