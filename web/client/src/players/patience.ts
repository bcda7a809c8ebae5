/** How long a player's request waits for the tree. Pure; times are in ms. */
import type { Descriptor } from "../media/statement.js";
import type { Rate } from "./rate.js";

/** How much the player must have left when the CDN is asked, beside the time for the request. */
export const RESERVE_MS = 500;
/**
 * How long to wait for an object, in multiples of its duration. Players count the wait as a slow
 * network, so it is short if they could switch to a lower rendition.
 */
const LONGEST = { alone: 2, withLower: 0.6 };
/** The shortest limit. Players request parts before they exist. */
const LEAST_LIMIT_MS = 1_000;

/**
 * The engine decides when the CDN is asked for an object that it knows. A player reads one by itself
 * only if the engine has made no progress with it for this long.
 */
export const watchdogMs = (isPart: boolean): number => (isPart ? 1_500 : 6_000);

/** Returns how long the CDN would need for an object. */
export const networkMs = ({ length, durationMs }: Descriptor, rate: Rate): number =>
  Math.min(rate.timeFor(length, durationMs, durationMs / 4), durationMs / 2);

/** Returns how long the tree may still take for an object like this one. */
export function patienceMs(
  object: Descriptor,
  player: { rate: Rate; bufferMs: number; waitedMs: number; hasLower: boolean },
): number {
  const times = player.hasLower ? LONGEST.withLower : LONGEST.alone;
  const limit = Math.max(object.durationMs * times, LEAST_LIMIT_MS);
  const spare = player.bufferMs - networkMs(object, player.rate) - RESERVE_MS;
  return Math.min(spare, limit - player.waitedMs);
}
