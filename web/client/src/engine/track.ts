/** A track that this peer receives, and its stripes. */
import { compareKeys, isInParts, type ObjectKey } from "../media/object.js";
import { MAX_DEPTH, PARTS_INDEX } from "../media/limits.js";
import type { MasterHeader, SignedStatement, TrackHeader } from "../media/statement.js";
import { KeyMap } from "./key_map.js";
import { SILENT_AFTER } from "./liveness.js";
import { Playout } from "./playout.js";
import { Rhythm } from "./rhythm.js";
import { StatementLog } from "./statement_log.js";
import { inOrder, peerOf, sameSource, type Source, type SourceState } from "./types.js";
import { UNDECIDED, type Decision } from "./upstream.js";

const DEFAULT_TARGET = 4_000;
/**
 * The least grace for statements about parts, in ms. A signer's delays do not become shorter
 * because segments are divided into parts.
 */
const PARTS_GRACE = 1_500;
/** How long a player may need from the arrival of an object until it can show it, in ms. */
const HANDOVER = 200;

export interface Assigned {
  readonly source: Source | undefined;
  readonly standby: Source | undefined;
  readonly makeBeforeBreak: boolean;
}

export interface Subscribed {
  readonly since: number;
  resumed: number;
  readonly from: ObjectKey | undefined;
  stated: ObjectKey | undefined;
  flowed: boolean;
  /**
   * Whether the peer delivered the track when its number of stripes changed. It then still sends
   * the track's statements, even if this subscription has not delivered anything yet.
   */
  continued: boolean;
}

/** A subscription from before a track's number of stripes changed. */
export interface Stale {
  readonly peer: string;
  /** The stripe's number at that time. */
  readonly stripe: number;
  /** Whether the peer delivered the stripe. */
  readonly flowing: boolean;
}

/** What this peer reports to its children about a stripe's source. */
export interface SentUpstream {
  readonly repairing: boolean;
  /** This peer's distance from the CDN in hops: 1 if the CDN feeds it, 0 if unknown. */
  readonly depth: number;
}

export class Stripe {
  assignedAt: number;
  previous: string | undefined;
  previousRoot = false;
  readonly subscribed = new Map<string, Subscribed>();
  /** Peers that repair their own source: since when, and until when they expect to finish. */
  readonly repairingPeers = new Map<string, { since: number; until: number }>();
  /** The depths that this peer's sources report. */
  readonly depths = new Map<string, number>();
  readonly refused = new Map<string, number>();
  decision: Decision = UNDECIDED;
  /** Whether the parents have to send chunks that they were told to omit. */
  needsRenewal = false;
  /** The number of this viewer's children in this stripe. */
  children = 0;
  rootSince: number | undefined;
  cdnFlowed = false;
  progress: number;
  begun: number;
  chunkInterval = 0;
  reported: { source: Source | undefined; state: SourceState } | undefined;
  sent: SentUpstream = { repairing: false, depth: 0 };
  lateObjects = 0;
  lateReported: number | undefined;

  constructor(
    public assigned: Assigned,
    now: number,
  ) {
    this.assignedAt = this.progress = this.begun = now;
  }

  /** This peer's distance from the CDN in hops: 1 if the CDN feeds it, 0 if unknown. */
  get depth(): number {
    const { active } = this.decision;
    if (active === undefined || active === "cdn") return active === "cdn" ? 1 : 0;
    const above = this.depths.get(active.peer) ?? 0;
    return above > 0 && above < MAX_DEPTH ? above + 1 : 0;
  }

  get forwards(): boolean {
    return this.children > 0;
  }

  /** Whether the assigned parent is silent or gone, and no standby has taken over. */
  get hasLostParent(): boolean {
    return peerOf(this.assigned.source) !== undefined && this.decision.root && !this.previousRoot;
  }

  reassign(assigned: Assigned, now: number): void {
    if (!sameSource(this.assigned.source, assigned.source)) {
      const next = peerOf(assigned.source);
      const active = peerOf(this.decision.active);
      const keeps =
        active !== undefined &&
        assigned.makeBeforeBreak &&
        active !== next &&
        this.subscribed.has(active);
      this.previous = keeps ? active : undefined;
      this.previousRoot = next !== undefined && this.rootSince !== undefined;
      this.assignedAt = now;
    }
    this.assigned = assigned;
  }

  onProgress(arrived: number, now: number): void {
    const from = Math.max(this.progress, arrived, this.begun);
    const sample = Math.min(SILENT_AFTER, Math.max(0, now - from));
    this.chunkInterval = this.chunkInterval - this.chunkInterval / 8 + sample / 8;
    this.progress = now;
  }

  peers(): string[] {
    const { source, standby } = this.assigned;
    return [peerOf(source), peerOf(standby), this.previous].filter((peer) => peer !== undefined);
  }

  isHadFrom(peer: string): boolean {
    return this.peers().includes(peer) || this.subscribed.has(peer);
  }

  /** Returns the subscriptions, to end or replace them after the number of stripes changed. */
  toStale(number: number): Stale[] {
    return inOrder(this.subscribed).map(([peer, { flowed, continued }]) => ({
      peer,
      stripe: number,
      flowing: (flowed || continued) && !this.repairingPeers.has(peer),
    }));
  }

  /** Whether the stripe's source sends the track's statements. */
  get deliversStatements(): boolean {
    const { active, flowing, repairing } = this.decision;
    const continued = this.subscribed.get(peerOf(active) ?? "")?.continued ?? false;
    return flowing || (continued && !repairing);
  }

  isInFlow(key: ObjectKey): boolean {
    const brings = (s: Subscribed) =>
      s.flowed && s.from !== undefined && compareKeys(key, s.from) >= 0;
    return this.decision.flowing && [...this.subscribed.values()].some(brings);
  }
}

/** An object that a root reads from the CDN before its descriptor arrives. */
export interface Unsigned {
  readonly chunks: Uint8Array[];
  /** Undefined once the object is whole. */
  fetch: number | undefined;
}

export class Track {
  index: number | undefined;
  stripes: Stripe[];
  /** Subscriptions from before the track's number of stripes changed. They must be ended. */
  stale: Stale[] = [];
  header: SignedStatement | undefined;
  readonly log = new StatementLog();
  start: ObjectKey | undefined;
  newest: ObjectKey | undefined;
  readonly rhythm = new Rhythm();
  readonly unsigned = new KeyMap<Unsigned>();
  bypass = false;
  /** When the bypass ends, unless a newer descriptor arrives first. */
  resumesAt: number | undefined;
  readonly playout = new Playout();
  /** The object that the player has asked for last. */
  asked: ObjectKey | undefined;
  /** Whether it has asked the engine for that object, rather than its CDN. */
  isServed = false;
  /** Until when the CDN is expected to have other bytes than the signed ones. */
  mismatchesUntil = 0;
  /** While an object from the CDN needs the whole line: the last one that the parents hold back. */
  heldUpTo: ObjectKey | undefined;
  treeFlowed = false;
  /**
   * On a track of parts: whether a segment since the last header consisted of other bytes than its
   * parts.
   */
  differs = false;
  /** The upload for one child of all stripes, with a margin for headers and peaks. */
  copyBps = 0;

  constructor(
    readonly name: string,
    assigned: readonly Assigned[],
    /** When this viewer was assigned the track. */
    readonly since: number,
    private readonly leastHoldBack = 0,
  ) {
    this.stripes = assigned.map((one) => new Stripe(one, since));
  }

  get forwards(): boolean {
    return this.stripes.some((stripe) => stripe.forwards);
  }

  get isRoot(): boolean {
    return this.stripes.every((stripe) => stripe.rootSince !== undefined);
  }

  stripe(number: number): Stripe {
    const stripe = this.stripes[number];
    if (!stripe) throw new RangeError("invariant: stripes are counted from 0");
    return stripe;
  }

  stripeOf(chunk: number): number {
    return chunk % this.stripes.length;
  }

  resolve(master: MasterHeader): void {
    const whole = this.name.replace(/-parts$/, "");
    const found = master.tracks.find((track) => track.name === whole);
    if (!found) return;
    this.index = whole === this.name ? found.index : found.index + PARTS_INDEX;
  }

  get isInParts(): boolean {
    return this.index !== undefined && isInParts(this.index);
  }

  /** How late statements may be before they count as missing, in ms. */
  get grace(): number {
    return this.isInParts ? Math.max(this.target, PARTS_GRACE) : this.target;
  }

  get trackHeader(): TrackHeader | undefined {
    const statement = this.header?.statement;
    return statement?.type === "track" ? statement : undefined;
  }

  get target(): number {
    return this.trackHeader?.targetMs ?? DEFAULT_TARGET;
  }

  /**
   * How far players stay behind the newest segment or part, in ms. For parts, the origin states
   * this distance.
   */
  get holdBack(): number {
    const said = Number(/PART-HOLD-BACK=([\d.]+)/.exec(this.trackHeader?.lines.join() ?? "")?.[1]);
    return said && this.isInParts
      ? Math.max(said * 1_000, this.target * 2, this.leastHoldBack)
      : this.target * 3;
  }

  /** How long players can wait for a segment or part after it was listed, in ms. */
  get reserve(): number {
    return this.holdBack - this.target;
  }

  /** How long a source may deliver nothing before another one is asked, in ms. */
  get patience(): number {
    return Math.min(this.reserve / 4, SILENT_AFTER);
  }

  /** How long after its descriptor a segment should have reached the children. */
  get relayTime(): number {
    return (this.reserve * 5) / 8;
  }

  /** How long before its deadline an object should be complete, in ms. */
  get margin(): number {
    return HANDOVER + this.reserve / 8;
  }

  get #hasEnded(): boolean {
    const header = this.trackHeader;
    if (header?.endSequence === undefined || !this.newest) return false;
    return this.newest.epoch === header.epoch && this.newest.sequence >= header.endSequence;
  }

  /** When the next statement is due. */
  get due(): number | undefined {
    return this.#hasEnded ? undefined : this.rhythm.due;
  }

  isOverdue(now: number): boolean {
    return this.due !== undefined && now > this.due + this.grace / 2;
  }

  isHadFrom(peer: string): boolean {
    return this.stripes.some((stripe) => stripe.isHadFrom(peer));
  }

  state(stripe: Stripe): SourceState | undefined {
    if (this.bypass) return "bypass";
    if (stripe.decision.repairing || stripe.decision.interim) return "repairing";
    return stripe.decision.flowing ? "flowing" : undefined;
  }

  /** Whether an object is still in the origin's playlist; undefined if that is not known. */
  isListed({ epoch, sequence }: ObjectKey): boolean | undefined {
    const window = BigInt(this.trackHeader?.windowSegments ?? 0);
    const { newest } = this;
    return newest?.epoch === epoch && window > 0n ? sequence + window > newest.sequence : undefined;
  }

  isWanted(key: ObjectKey): boolean {
    return this.start !== undefined && compareKeys(key, this.start) >= 0;
  }
}
