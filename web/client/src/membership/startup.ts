/**
 * Decides when a starting player may share its connection and its CPU with the tree. Joining earlier would delay
 * its first frame, or make it stall. Pure; times are in ms.
 */
import { MAX_STARTUP, QUIET } from "../constants/proxy/membership/startup.js";

/** What is known of a player's start. */
export interface Startup {
  /** Whether it is known to have enough: the newest segment, or anything if it is far behind live. */
  readonly isBuffered: boolean;
  /** Since when no download is running. */
  readonly quietSince?: number | undefined;
}

export const hasEnded = (startup: Startup, beganAt: number, now: number): boolean =>
  startup.isBuffered ||
  now >= (startup.quietSince ?? Infinity) + QUIET ||
  now >= beganAt + MAX_STARTUP;
