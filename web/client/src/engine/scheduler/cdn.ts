/** When the CDN becomes a candidate for a chunk. */
import { SILENT_AFTER } from "../../constants/core/liveness.js";
import { isOffered } from "../ring_object.js";
import { CDN, COST, type Estimate } from "./choice.js";
import type { Outlook } from "./deadline.js";
import { alive, awaitsSuppliers, isNear } from "./peers.js";
import type { Chunk, Interest, Situation } from "./situation.js";

/**
 * Whether the object is worth a request to the CDN. While the engine serves the player, parts and repairs
 * do not wait for its next request.
 */
export function isNeeded(interest: Interest): boolean {
  const { hasPlayer, forwards, isAskedFor, isServed } = interest;
  const isExpected = interest.access === "seed" || interest.isInParts || !interest.isRoot;
  return !hasPlayer || forwards || isAskedFor || (isServed && isExpected);
}

/**
 * Returns the CDN's estimate for a chunk, unless the decision for the CDN can wait. It has to send what is
 * missing of this and all earlier objects, which takes `transfer`.
 */
export function cdnEstimate(
  outlook: Outlook,
  chunk: Chunk,
  isOwed: boolean,
  transfer: number,
): Estimate | undefined {
  const { situation } = outlook;
  if (situation.cdn.hasFailed || !isNeeded(situation.interest)) return undefined;
  // A neighbour that can deliver at all should win.
  if (outlook.isClosed)
    return isLastResort(outlook)
      ? { source: CDN, time: SILENT_AFTER * 2, cost: COST.cdn }
      : undefined;
  const time = situation.cdn.latency + transfer;
  if (!isOwed && isPlanned(outlook, chunk)) return { source: CDN, time, cost: COST.planned };
  const isCandidate =
    isDue(outlook, time, transfer) ||
    (!isOwed && (!outlook.hasSupplier || isFirst(situation, chunk)));
  return isCandidate ? { source: CDN, time, cost: COST.cdn } : undefined;
}

/** A closed CDN is asked only once the deadline has passed, and the neighbours have had their chance. */
const isLastResort = (outlook: Outlook): boolean =>
  outlook.deadline === 0 && outlook.situation.waited > SILENT_AFTER * 1.5;

/** A root reads from the CDN. One without children tries its neighbours first, except for parts. */
const isPlanned = (outlook: Outlook, chunk: Chunk): boolean =>
  chunk.isRoot && (chunk.forwards || !outlook.hasSupplier || outlook.situation.interest.isInParts);

/** The CDN can only just deliver the rest. */
function isDue({ situation, deadline }: Outlook, time: number, transfer: number): boolean {
  const lead = Math.min(situation.timing.patience / 2, situation.cdn.whole * 2);
  return deadline <= time + transfer / 2 + lead;
}

/** Others wait for this peer, and nobody in its LAN offers the chunk. */
function isFirst(situation: Situation, chunk: Chunk): boolean {
  const { offers } = situation;
  const { parent } = chunk;
  // A new parent pushes only the next object, but may well have this one.
  const awaitsParent =
    parent && alive(situation, parent) && (offers.get(parent) ?? "sought") === "sought";
  return (
    (chunk.forwards || chunk.isRoot) &&
    situation.waited > situation.timing.patience &&
    !awaitsParent &&
    !awaitsSuppliers(situation) &&
    ![...offers].some(([peer, offer]) => isOffered(offer, chunk.index) && isNear(situation, peer))
  );
}
