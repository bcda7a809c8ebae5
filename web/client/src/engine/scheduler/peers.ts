/** When the source that owes a chunk would deliver it, and when the neighbours would. */
import { SILENT_AFTER } from "../../constants/core/liveness.js";
import { WINDOW } from "../../constants/core/scheduler/peers.js";
import { isOffered } from "../ring_object.js";
import { CDN, COST, type Estimate } from "./choice.js";
import type { Outlook } from "./deadline.js";
import type { Queues } from "./queues.js";
import type { Chunk, Neighbour, Situation } from "./situation.js";

/** Whether a neighbour may yet deliver the object. */
export function hasSupplier({ timing, waited, neighbours, offers }: Situation): boolean {
  // Behind live, a supplier that has no chunk of a requested segment is unlikely to get it soon.
  const isOverdue = timing.shiftedFor !== undefined && waited > timing.patience;
  for (const [peer, neighbour] of neighbours) {
    const offer = offers.get(peer);
    const isSupplier =
      isOverdue && typeof offer === "object"
        ? offer.some(Boolean)
        : neighbour.isSource || (typeof offer === "object" && neighbour.isTaker);
    const isComing = neighbour.openingFor < timing.patience * 2;
    if (isSupplier && offer !== "refused" && (neighbour.isAlive || isComing)) return true;
  }
  return false;
}

/** Whether the player has only just jumped, so that the planner may still choose suppliers. */
export const awaitsSuppliers = ({ timing }: Situation): boolean =>
  (timing.shiftedFor ?? Infinity) < SILENT_AFTER * 2;

export function alive({ neighbours }: Situation, peer: string): Neighbour | undefined {
  const neighbour = neighbours.get(peer);
  return neighbour?.isAlive ? neighbour : undefined;
}

export const isNear = ({ neighbours }: Situation, peer: string): boolean =>
  !!neighbours.get(peer)?.isNear;

/** Whether a neighbour has said that it does not have a chunk yet. */
function isLackedBy({ offers }: Situation, peer: string, chunk: Chunk): boolean {
  const offer = offers.get(peer);
  return typeof offer === "object" && !isOffered(offer, chunk.index);
}

/**
 * Returns what a change of source is charged, because chunks in flight would arrive twice. Less is in
 * flight if the source lacks the chunk.
 */
function handover(situation: Situation, chunk: Chunk, from: string): number {
  const { left, timing, neighbours } = situation;
  const time = Math.min(Math.max(left / 3, timing.patience / 4), timing.patience);
  const rtt = neighbours.get(from)?.rtt ?? 0;
  return time / (isLackedBy(situation, from, chunk) ? 2 : 1) + rtt * 2;
}

/**
 * Returns the estimate for the source that already owes a chunk, and adds the chunk to its queue. The
 * longer a pause has lasted, the longer it is expected to go on.
 */
export function ownerEstimate(
  { situation, aim }: Outlook,
  chunk: Chunk,
  queues: Queues,
): Estimate | undefined {
  const { owner } = chunk;
  if (!owner) return undefined;
  const source = owner.peer ?? CDN;
  let time: number;
  if (owner.peer === undefined) {
    time = owner.silence * 2 + situation.cdn.interval * queues.add(source);
  } else {
    const neighbour = alive(situation, source);
    if (!neighbour) return undefined;
    // A parent that relays a segment as it arrives lacks the rest too, but is not late.
    const upstream = isLackedBy(situation, source, chunk) ? situation.paused : 0;
    const interval = owner.isArriving ? 0 : neighbour.interval;
    time = Math.max(upstream, neighbour.silence) + interval * queues.add(source);
  }
  return { source, time, cost: time <= aim ? COST.planned : COST.spare };
}

/** Returns the estimates for the neighbours that offer a chunk. */
export function holders(
  situation: Situation,
  chunk: Chunk,
  owner: string | undefined,
  queues: Queues,
): Estimate[] {
  const charge = owner ? handover(situation, chunk, owner) : 0;
  const isOwedNearby = owner && isNear(situation, owner);
  const estimates: Estimate[] = [];
  for (const [source, offer] of situation.offers) {
    const neighbour = isOffered(offer, chunk.index) && alive(situation, source);
    if (!neighbour) continue;
    const wait = Math.max(busyFor(neighbour, queues.length(source)), neighbour.rtt);
    const time = wait + neighbour.interval + neighbour.wasted * 2 + charge;
    // A second copy over a LAN's shared connection is as bad as the CDN.
    const cost = isOwedNearby && !neighbour.isNear ? COST.cdn : COST.spare;
    estimates.push({ source, time, cost });
  }
  return estimates;
}

/**
 * Whether to request one more chunk from a neighbour already. A short queue at each lets the faster ones
 * take over.
 */
export function hasRoom(situation: Situation, peer: string, queues: Queues): boolean {
  const queue = queues.length(peer);
  const neighbour = alive(situation, peer);
  return !!neighbour && (queue === 0 || busyFor(neighbour, queue) <= neighbour.rtt + WINDOW);
}

const busyFor = (neighbour: Neighbour, queue: number): number =>
  neighbour.silence * 2 + neighbour.interval * queue;
