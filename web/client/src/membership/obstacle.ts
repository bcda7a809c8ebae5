/** Finds the first reason why a viewer that has consented is outside the tree. Pure. */
import type { Unused } from "./participation.js";

export const NOT_NEEDED = "the origin does not need viewers to share now";
export const BUSY = "the device is too busy to share";
export const WATERMARKED = "the stream is marked per viewer";

export type Obstacle = "absent" | "watermarked" | Unused | "waiting" | "not_needed";

/** What the other modules have decided. */
export interface Gates {
  readonly isAbsent: boolean;
  readonly isWatermarked: boolean;
  readonly unused: Unused | undefined;
  readonly isWaiting: boolean;
  readonly isNeeded: boolean;
}

export function obstacleOf(gates: Gates): Obstacle | undefined {
  if (gates.isAbsent) return "absent";
  if (gates.isWatermarked) return "watermarked";
  if (gates.unused) return gates.unused;
  if (gates.isWaiting) return "waiting";
  return gates.isNeeded ? undefined : "not_needed";
}
