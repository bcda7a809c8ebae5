/** One stripe of a track: its place in the tree, and the subscription at its parent. */
import { DEEPEST } from "../constants/core/ids.js";
import type { ObjectKey } from "../media/object.js";
import type { Source, SourceState } from "./types.js";

export interface Assigned {
  /** Undefined for the CDN. */
  readonly parent: string | undefined;
  readonly makeBeforeBreak: boolean;
}

interface Subscribed {
  readonly peer: string;
  since: number;
  /** The first object that the parent pushes, unless the parent has chosen it. */
  readonly from: ObjectKey | undefined;
  readonly stripes: number;
  readonly forwards: boolean;
  /** Whether the parent has sent a descriptor or a chunk of the track. */
  flowed: boolean;
  depth: number;
}

export class Stripe {
  subscribed: Subscribed | undefined;
  /** Whether the CDN is the source. It remains so until the link to a new parent is open. */
  isRoot = false;
  /** The number of this viewer's children in this stripe. */
  children = 0;
  reported: { source: Source; state: SourceState } | undefined;
  sentDepth = 0;
  lateObjects = 0;
  lateReported = -Infinity;

  constructor(readonly assigned: Assigned) {}

  /** The peer at which this one is subscribed. */
  get parent(): string | undefined {
    return this.subscribed?.peer;
  }

  /** This peer's distance from the CDN in hops: 1 if the CDN feeds it, 0 if unknown. */
  get depth(): number {
    const above = this.subscribed?.depth ?? 0;
    return above > 0 && above < DEEPEST ? above + 1 : Number(this.isRoot);
  }

  get forwards(): boolean {
    return this.children > 0;
  }

  /** Returns the peers to which this stripe needs links. */
  peers(): string[] {
    return [this.assigned.parent, this.parent].filter((peer) => peer !== undefined);
  }
}
