/**
 * What holds a download back although the CDN is the best source.
 *
 * {@link applyLimits} has the limits that follow from the situation. The others depend on the downloads that
 * the plan itself starts, so the engine asks for them while it executes the plan.
 */
import { MAX_FETCHES, MAX_FETCHES_FOR_CHILDREN } from "../../constants/core/scheduler/limits.js";
import type { Mesh } from "../types.js";
import { isNeeded } from "./cdn.js";
import type { Plan } from "./index.js";
import type { Earlier, Situation } from "./situation.js";

export function applyLimits(situation: Situation, plan: Plan): Plan {
  const { interest, timing, cdn } = situation;
  plan.leavesToPlayer = plan.cdn.size > 0 && mayBeInVain(situation);
  if (delaysEarlier(cdn.earlier, interest.isInParts, timing.margin)) plan.cdn.clear();
  plan.seeks &&= interest.isServed || isNeeded(interest);
  return plan;
}

/** Whether the CDN's bytes may differ again, so that the player would download them a second time. */
const mayBeInVain = ({ cdn, isEmpty, interest }: Situation): boolean =>
  cdn.hasDiffered && isEmpty && interest.hasPlayer && !interest.forwardsFromCdn;

/**
 * Whether another download would make an earlier one late. Downloads share the connection, so each may
 * last as long as all together. The time for a part is mostly round trips.
 */
export function delaysEarlier(
  earlier: Earlier | undefined,
  isInParts: boolean,
  margin: number,
): boolean {
  if (!earlier) return false;
  return isInParts
    ? earlier.left === 0 && earlier.isAskedFor
    : earlier.left < earlier.transfer + margin;
}

/**
 * Whether there may be another request. For a segment that only children need, `forChildren` is the number
 * of such requests.
 */
export const hasFreeRequest = (open: number, forChildren = 0): boolean =>
  open < MAX_FETCHES && forChildren < MAX_FETCHES_FOR_CHILDREN;

/** Whether the buffer is so low that the lease does not matter. */
export const mayExceedLease = (buffer: number, target: number): boolean => buffer < target * 1.5;

/** A running download of a segment. */
export interface Download {
  /** How long the segment plays, and when the player needs it. */
  readonly duration: number;
  readonly left: number;
  /** The CDN's time for all of it, and for the rest. */
  readonly whole: number;
  readonly rest: number;
}

/**
 * Whether a download would be late with half of a downlink that carries the stream, but with little to
 * spare. The track's later objects must then pause.
 */
export function needsWholeDownlink(download: Download, access: Mesh["cdn"]): boolean {
  const share = download.whole / download.duration;
  return access === "open" && share >= 1 / 3 && share < 1.25 && download.left < download.rest * 2;
}
