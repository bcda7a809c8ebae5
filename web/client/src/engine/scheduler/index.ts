/**
 * Chooses the source of each missing chunk of an object, as `peer/core/src/scheduler` does. Everything in
 * this folder is a pure function, and cannot see the engine. Times are in ms from now.
 */
import { cdnEstimate } from "./cdn.js";
import { CDN, choose, type Reason } from "./choice.js";
import { outlookOf } from "./deadline.js";
import { applyLimits } from "./limits.js";
import { hasRoom, holders, ownerEstimate } from "./peers.js";
import type { Queues } from "./queues.js";
import type { Chunk, Situation } from "./situation.js";

/** What to do about an object. */
export interface Plan {
  /** Give the object up, so that the player downloads it. Nothing else applies then. */
  leavesToPlayer: boolean;
  /** Ask the neighbours which chunks they have. */
  seeks: boolean;
  /** The chunks to request from each neighbour. */
  readonly peers: Map<string, number[]>;
  /** The chunks to request from the CDN, and why. */
  readonly cdn: Map<number, Reason>;
  /**
   * Take only one of those, at random, and only while no other download runs. The neighbours take other
   * ones, so that each chunk from a full origin serves many viewers.
   */
  readonly takesOnlyOne: boolean;
}

/**
 * Plans the missing chunks of an object, and adds them to the queues. Call it earliest deadline first.
 *
 * Sources work through an object from its start, so a chunk changes its source from the end.
 */
export function plan(situation: Situation, missing: readonly Chunk[], queues: Queues): Plan {
  const outlook = outlookOf(situation);
  queues.transfer += situation.cdn.rest;
  const chunks = missing.map((chunk) => ({ chunk, owner: ownerEstimate(outlook, chunk, queues) }));
  chunks.sort((a, b) => Number(!a.owner) - Number(!b.owner));
  const result: Plan = {
    leavesToPlayer: false,
    seeks: false,
    peers: new Map(),
    cdn: new Map(),
    takesOnlyOne: outlook.isClosed,
  };
  for (const { chunk, owner } of chunks.reverse()) {
    const current = owner?.source;
    const cdn = cdnEstimate(outlook, chunk, !!owner, queues.transfer);
    const others = holders(situation, chunk, current, queues);
    if (cdn) others.push(cdn);
    const estimates = owner
      ? [owner, ...others.filter(({ source }) => source !== current)]
      : others;
    const choice = choose(outlook.deadline, estimates);
    result.seeks ||= choice?.[1] !== "planned";
    if (!choice || choice[0] === current) continue;
    const [source, reason] = choice;
    if (source === CDN) result.cdn.set(chunk.index, reason);
    else if (hasRoom(situation, source, queues)) append(result.peers, source, chunk.index);
    queues.add(source);
  }
  return applyLimits(situation, result);
}

/** Adds a chunk to a peer's list. */
export function append(lists: Map<string, number[]>, peer: string, chunk: number): void {
  if (!lists.get(peer)?.push(chunk)) lists.set(peer, [chunk]);
}
