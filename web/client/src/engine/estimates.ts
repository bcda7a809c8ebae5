/**
 * Estimates when an object is needed, and when each source would deliver a chunk of it.
 * `peer/core/src/scheduler` explains the terms. Times are in ms from now.
 */
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { WINDOW } from "../constants/core/scheduler/peers.js";
import { isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { isAlive, isInLan, isOpening } from "./links.js";
import { timeTo } from "./player.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import { CDN, COST, type Estimate } from "./scheduler.js";
import type { Track } from "./track.js";

/** The work that comes before the chunk that is being scheduled. */
export class Queues {
  /** The number of chunks that each source owes or is about to be asked for. */
  readonly chunks = new Map<string, number>();
  /** How long the CDN would need for everything that is missing, including the current object. */
  transfer = 0;

  add(source: string): number {
    const length = (this.chunks.get(source) ?? 0) + 1;
    this.chunks.set(source, length);
    return length;
  }
}

/** The estimates for one object. */
export class Outlook {
  readonly deadline: number;
  /** Whether the orchestrator has closed the CDN to this peer. */
  readonly isClosed: boolean;
  readonly #hasSupplier: boolean;
  /** Whether the player has only just jumped, so that the planner may still choose suppliers. */
  readonly #awaitsSuppliers: boolean;
  readonly #waited: number;
  /** The CDN's time for the whole object. */
  readonly #whole: number;

  constructor(
    private readonly e: RelayEngine,
    readonly track: Track,
    readonly object: RingObject,
    private readonly left: number,
    readonly queues: Queues,
  ) {
    const { suppliers, takers, cdn } = e.mesh;
    this.#waited = e.now - object.wantedAt;
    // Behind live, a supplier that has no chunk of a requested segment is unlikely to get it soon.
    const isOverdue = e.isShifted && this.#waited > track.patience;
    this.#hasSupplier = [...e.links].some(([peer, { since }]) => {
      const offer = object.offers.get(peer);
      const isSupplier =
        isOverdue && typeof offer === "object"
          ? offer.some(Boolean)
          : track.isHadFrom(peer) ||
            suppliers.includes(peer) ||
            (typeof offer === "object" && takers.includes(peer));
      const isNear = isOpening(e, peer) && e.now < since + track.patience * 2;
      return isSupplier && offer !== "refused" && (isAlive(e, peer) || isNear);
    });
    this.isClosed = cdn === "closed" && this.#hasSupplier;
    this.#awaitsSuppliers = e.isShifted && e.now < track.since + SILENT_AFTER * 2;
    this.#hasSupplier ||= this.#awaitsSuppliers;
    // A buffer must outlast an outage of Wi-Fi. A very fast CDN needs less of a head start.
    this.#whole = e.cdnSpeed.transferTime(object.descriptor, e.now);
    const eighth = track.reserve / 8;
    const wanted = e.hadOutage ? eighth * 3 : Math.min(eighth, this.#whole * 2);
    // A parent whose player is behind those of its children already has that much more buffered.
    const lacking = Math.max(0, wanted - track.lead);
    const kept = this.isClosed || track.isInParts || track.shift ? 0 : lacking;
    const most = cdn === "seed" ? track.target - this.#waited : Infinity;
    this.deadline = Math.max(0, Math.min(left - track.margin - kept, most));
  }

  /** Returns the estimate for the source that already owes a chunk, and adds it to its queue. */
  owner(chunk: number): Estimate | undefined {
    const { e, track, object } = this;
    const fetch = e.fetches.get(object.fetchOf(chunk));
    const source = track.sender(object, chunk) ?? CDN;
    const link = e.links.get(source);
    let time;
    if (fetch) {
      const interval = this.#whole / object.chunkCount;
      time = (e.now - (fetch.active ?? e.now)) * 2 + interval * this.queues.add(source);
    } else if (link && isAlive(e, source)) {
      const { assembly, pace } = link;
      const isArriving = assembly?.chunk === chunk && sameKey(assembly.object, object.key);
      // A parent that relays a segment as it arrives lacks the rest too, but is not late.
      const pause = Math.min(this.#waited, e.now - object.grownAt);
      time = Math.max(object.isLackedBy(source, chunk) ? pause : 0, pace.silence(e.now));
      time += (isArriving ? 0 : pace.interval) * this.queues.add(source);
    } else return undefined;
    const aim = Math.min(Math.max(0, track.target / 2 - this.#waited), this.deadline);
    return { source, time, cost: time <= aim ? COST.planned : COST.spare };
  }

  /** Returns what it costs to take a chunk from its source. Less is in flight if that lacks it. */
  handover(chunk: number, from: string): number {
    const { patience } = this.track;
    const time = Math.min(Math.max(this.left / 3, patience / 4), patience);
    const rtt = this.e.links.get(from)?.liveness.rtt ?? 0;
    return time / (this.object.isLackedBy(from, chunk) ? 2 : 1) + rtt * 2;
  }

  /** Returns the cost of a neighbour's chunk. A second copy over a shared connection is as bad as the CDN. */
  cost(peer: string, owner = CDN): number {
    return isInLan(this.e, owner) && !isInLan(this.e, peer) ? COST.cdn : COST.spare;
  }

  /** Returns when a neighbour would deliver one more chunk, and whether to request it already. */
  neighbour(peer: string): { time: number; hasRoom: boolean } | undefined {
    const link = this.e.links.get(peer);
    if (!link || !isAlive(this.e, peer)) return undefined;
    const [queue, rtt] = [this.queues.chunks.get(peer) ?? 0, link.liveness.rtt ?? 0];
    const busy = link.pace.silence(this.e.now) * 2 + link.pace.interval * queue;
    return {
      time: Math.max(busy, rtt) + link.pace.interval + link.pace.wasted * 2,
      hasRoom: busy <= rtt + WINDOW || queue === 0,
    };
  }

  /** Returns the CDN's estimate for a chunk, unless the decision for the CDN can wait. */
  cdn(chunk: number, isOwed: boolean): Estimate | undefined {
    const { track, deadline, queues } = this;
    const { isRoot, forwards } = track.stripeOf(chunk);
    const estimate = {
      source: CDN,
      time: this.e.cdnSpeed.latency + queues.transfer,
      cost: COST.cdn,
    };
    if (this.isClosed) {
      const isLastResort = deadline === 0 && this.#waited > SILENT_AFTER * 1.5;
      return isLastResort ? { ...estimate, time: SILENT_AFTER * 2 } : undefined;
    }
    if (isRoot && !isOwed && (forwards || !this.#hasSupplier || track.isInParts))
      return { ...estimate, cost: COST.planned };
    const lead = Math.min(track.patience / 2, this.#whole * 2);
    const isDue = deadline <= estimate.time + queues.transfer / 2 + lead;
    // A new parent pushes only the next object, but may well have this one.
    const { parent } = track.stripeOf(chunk);
    const awaitsParent =
      parent !== undefined &&
      isAlive(this.e, parent) &&
      (this.object.offers.get(parent) ?? "sought") === "sought";
    // Others wait for this peer, and nobody in its LAN offers the chunk.
    const isFirst =
      (forwards || isRoot) &&
      this.#waited > track.patience &&
      !awaitsParent &&
      !this.#awaitsSuppliers &&
      ![...this.object.offers.keys()].some(
        (peer) => this.object.isOfferedBy(peer, chunk) && isInLan(this.e, peer),
      );
    return isDue || (!isOwed && (isFirst || !this.#hasSupplier)) ? estimate : undefined;
  }
}

/** Returns how long the CDN would send what an object lacks. */
export function transferTime(e: RelayEngine, object: RingObject): number {
  const whole = e.cdnSpeed.transferTime(object.descriptor, e.now);
  return Math.floor((whole * object.missing) / Math.max(1, object.chunkCount));
}

/** Returns how long it takes until the player needs an object. */
export function timeLeft(e: RelayEngine, track: Track, key: ObjectKey): number {
  const modelled = timeTo(e, track, key) ?? track.target * 2;
  const object = e.ring.get(key);
  // Once there is a player, only its own requests are urgent.
  const isTold = object && (object.isAskedFor || !e.hasPlayer);
  const told = isTold ? Math.max(0, object.neededAt - e.now) : Infinity;
  // The playhead says nothing about a player that has jumped to before the peer's start.
  const hasJumped = told < Infinity && isPlayed(key) && !track.isWanted(key);
  return hasJumped ? told : Math.min(told, modelled);
}
