/**
 * Chooses the source of a missing chunk: the cheapest one that is in time, or else the earliest.
 * A special case must change an estimate. It cannot add a branch here.
 */

/** A delivery is planned, uses a neighbour's spare upload, or uses the CDN beyond the plan. */
export const COST = { planned: 0, spare: 1, cdn: 2 } as const;
export const CDN = "cdn";

export interface Estimate {
  /** A peer's id, or {@link CDN}. */
  readonly source: string;
  /** When it is expected to deliver. */
  readonly time: number;
  readonly cost: number;
}

export type Reason = "planned" | "urgent" | "onlySource" | "othersLate";

/** Returns the source for a chunk that is needed within `deadline`, if there is one yet. */
export function choose(
  deadline: number,
  estimates: readonly Estimate[],
): [source: string, reason: Reason] | undefined {
  const [best] = [...estimates].sort(
    (a, b) =>
      Math.max(a.time, deadline) - Math.max(b.time, deadline) || a.cost - b.cost || a.time - b.time,
  );
  if (!best) return undefined;
  if (best.cost === COST.planned) return [best.source, "planned"];
  if (deadline === 0) return [best.source, "urgent"];
  return [best.source, estimates.length === 1 ? "onlySource" : "othersLate"];
}
