/** When an object must be complete. */
import { awaitsSuppliers, hasSupplier } from "./peers.js";
import type { Situation } from "./situation.js";

/** What follows from a situation for all chunks. */
export interface Outlook {
  readonly situation: Situation;
  /** When the object must be complete. */
  readonly deadline: number;
  /** When it should be. A source that takes longer competes with the neighbours. */
  readonly aim: number;
  /** Whether a neighbour may yet deliver. */
  readonly hasSupplier: boolean;
  /** Whether the orchestrator has closed the CDN to this peer, and the peer can do without it. */
  readonly isClosed: boolean;
}

export function outlookOf(situation: Situation): Outlook {
  const { timing, waited, interest } = situation;
  const isSupplied = hasSupplier(situation);
  const isClosed = interest.access === "closed" && isSupplied;
  const deadline = deadlineOf(situation, isClosed);
  return {
    situation,
    deadline,
    aim: Math.min(Math.max(0, timing.target / 2 - waited), deadline),
    hasSupplier: isSupplied || awaitsSuppliers(situation),
    isClosed,
  };
}

function deadlineOf(situation: Situation, isClosed: boolean): number {
  const { left, timing, waited, interest } = situation;
  // A seed downloads early what its neighbours lack, because they wait for it.
  const forOthers = interest.access === "seed" ? timing.target - waited : Infinity;
  return Math.max(0, Math.min(left - timing.margin - keptBuffer(situation, isClosed), forOthers));
}

/**
 * Returns how much of the player's buffer no wait may use. It must outlast an outage of Wi-Fi, and a very
 * fast CDN needs less of a head start.
 */
function keptBuffer({ timing, interest, cdn }: Situation, isClosed: boolean): number {
  if (isClosed || interest.isInParts || timing.shiftedFor !== undefined) return 0;
  const eighth = timing.reserve / 8;
  const kept = timing.hadOutage ? eighth * 3 : Math.min(eighth, cdn.whole * 2);
  // A parent whose player is behind those of its children already has that much more buffered.
  return Math.max(0, kept - timing.lead);
}
