/** The facts from which the scheduler decides. */
import type { Offer } from "../ring_object.js";
import type { Mesh } from "../types.js";

/** What a peer knows about an object that it wants. */
export interface Situation {
  /** When the player needs it. */
  readonly left: number;
  /** For how long the peer has wanted it. */
  readonly waited: number;
  /** For how long it has made no progress. */
  readonly paused: number;
  /** Whether no chunk of it has arrived. */
  readonly isEmpty: boolean;
  readonly timing: Timing;
  readonly interest: Interest;
  readonly cdn: Cdn;
  readonly neighbours: ReadonlyMap<string, Neighbour>;
  /** Which of its chunks the neighbours have, in the order of their ids. */
  readonly offers: ReadonlyMap<string, Offer>;
}

/** The times of the object's track. `Track` explains them. */
export interface Timing {
  readonly target: number;
  readonly patience: number;
  readonly margin: number;
  readonly reserve: number;
  readonly lead: number;
  /** How long ago the player jumped, if it is far behind live or in a recording. */
  readonly shiftedFor: number | undefined;
  /** Whether the peer's line has ever been out, as happens with Wi-Fi. */
  readonly hadOutage: boolean;
}

/** Who wants the object. */
export interface Interest {
  readonly access: Mesh["cdn"];
  readonly hasPlayer: boolean;
  /** Whether the player has requested this object. */
  readonly isAskedFor: boolean;
  /** Whether the player takes the track from the engine. */
  readonly isServed: boolean;
  readonly isInParts: boolean;
  /** Whether the CDN is the planned source of all stripes. */
  readonly isRoot: boolean;
  /** Whether the peer has children that its player's downloads do not feed. */
  readonly forwards: boolean;
  /** Whether it has children in a stripe of which it is a root. */
  readonly forwardsFromCdn: boolean;
}

/** What to expect of the CDN. */
export interface Cdn {
  readonly latency: number;
  /** Its time for the whole object, for what is missing, and for one chunk. */
  readonly whole: number;
  readonly rest: number;
  readonly interval: number;
  /** Whether a request for this object has just failed. */
  readonly hasFailed: boolean;
  /** Whether it has lately sent other bytes than the signed ones. */
  readonly hasDiffered: boolean;
  readonly earlier: Earlier | undefined;
}

/** The running downloads of the track's earlier objects. */
export interface Earlier {
  /** When the player needs the first of them, and whether it has requested that one. */
  readonly left: number;
  readonly isAskedFor: boolean;
  /** The CDN's time for the rest of them and for the object, together. */
  readonly transfer: number;
}

/** A peer to which there is a link. */
export interface Neighbour {
  readonly isAlive: boolean;
  /** For how long its link has been opening for the first time; infinite if it is not. */
  readonly openingFor: number;
  /** Whether it is in this peer's LAN. */
  readonly isNear: boolean;
  /** Whether the planner has made it a parent or a supplier. */
  readonly isSource: boolean;
  /** Whether this peer is its supplier. */
  readonly isTaker: boolean;
  readonly rtt: number;
  /** Its time per chunk, how long the next one is overdue, and how long it has been awaited in vain before. */
  readonly interval: number;
  readonly silence: number;
  readonly wasted: number;
}

/** A missing chunk. */
export interface Chunk {
  readonly index: number;
  readonly owner: Owner | undefined;
  /** The peer's place in the tree of the chunk's stripe. */
  readonly parent: string | undefined;
  readonly isRoot: boolean;
  readonly forwards: boolean;
}

/** The source that already owes a chunk: the CDN, or a peer. */
export type Owner = CdnOwner | PeerOwner;

interface CdnOwner {
  readonly peer?: undefined;
  readonly silence: number;
}

interface PeerOwner {
  readonly peer: string;
  readonly isArriving: boolean;
}
