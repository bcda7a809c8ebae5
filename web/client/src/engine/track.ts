/** A track that this peer receives. */
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { DEFAULT_TARGET, HANDOVER, PARTS_GRACE, TARGETS_BEHIND } from "../constants/core/track.js";
import { PARTS } from "../constants/model/ids.js";
import { compareKeys, isInParts, type ObjectKey } from "../media/object.js";
import type { Place } from "../media/place.js";
import type { MasterHeader, SignedStatement, TrackHeader } from "../media/statement.js";
import { KeyMap } from "./key_map.js";
import { Playout } from "./playout.js";
import { Rhythm } from "./rhythm.js";
import { PUSHED, type RingObject } from "./ring_object.js";
import { StatementLog } from "./statement_log.js";
import { Stripe, type Assigned } from "./stripe.js";

/** An object that a root reads from the CDN before its descriptor arrives. */
export interface Unsigned {
  readonly chunks: Uint8Array[];
  /** Undefined once the object is whole. */
  fetch: number | undefined;
}

/** The position of a player that does not watch live. */
interface Shift {
  /** The player's last request, and its buffer then. */
  place: Place;
  buffer: number;
  /** Where the feed is, and the sequence number at which the player last began. */
  located?: ObjectKey;
  began: bigint;
}

export class Track {
  index: number | undefined;
  stripes: Stripe[];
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
  /** Set for a track outside the trees, which has neither a start nor a playhead. */
  shift: Shift | undefined;
  /** The object that the player has asked for last. */
  asked: ObjectKey | undefined;
  /** Whether it has asked the engine for that object, rather than its CDN. */
  isServed = false;
  /** Until when it is expected to fetch the next one by itself too, unless it asks the engine. */
  playerFetchesUntil = 0;
  /** Until when the CDN is expected to have other bytes than the signed ones. */
  mismatchesUntil = 0;
  /** Whether an object from the CDN needs the whole downlink, so that later ones must wait. */
  isPressed = false;
  /** Whether any media have arrived since a stripe last became a root. */
  hasFlowed = false;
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
    /** When this viewer was assigned the track, or its time-shifted player last jumped. */
    public since: number,
    private readonly leastHoldBack = 0,
  ) {
    this.stripes = assigned.map((one) => new Stripe(one));
  }

  /** Returns how much media the player has, in ms. */
  buffer(now: number): number {
    return this.shift?.buffer ?? this.playout.buffer(now);
  }

  get forwards(): boolean {
    return this.stripes.some((stripe) => stripe.forwards);
  }

  /** Whether a live player of whole segments has yet to ask for the one before the newest. */
  get isPlayerBehind(): boolean {
    const { asked, newest, isInParts, shift } = this;
    return !!asked && !!newest && !isInParts && !shift && newest.sequence > asked.sequence + 1n;
  }

  /** How much earlier the children need an object than this peer's own player. */
  get lead(): number {
    return this.forwards ? this.playout.lag : 0;
  }

  get isRoot(): boolean {
    return this.stripes.every((stripe) => stripe.isRoot);
  }

  stripeOf(chunk: number): Stripe {
    const stripe = this.stripes[chunk % this.stripes.length];
    if (!stripe) throw new RangeError("invariant: a track has a stripe");
    return stripe;
  }

  /** Returns the peer that is to send a missing chunk. */
  sender({ key, claims }: RingObject, chunk: number): string | undefined {
    const claim = claims[chunk];
    if (typeof claim === "string") return claim;
    const { peer, from = key } = this.stripeOf(chunk).subscribed ?? {};
    return claim === PUSHED && compareKeys(from, key) <= 0 ? peer : undefined;
  }

  /** Records that a peer has sent a descriptor or a chunk. Returns whether it is a parent's first. */
  hear(peer: string): boolean {
    let isNew = false;
    for (const { subscribed } of this.stripes)
      if (subscribed?.peer === peer && !subscribed.flowed) subscribed.flowed = isNew = true;
    return isNew;
  }

  resolve(master: MasterHeader): void {
    const whole = this.name.replace(/-parts$/, "");
    const found = master.tracks.find((track) => track.name === whole);
    if (!found) return;
    this.index = whole === this.name ? found.index : found.index + PARTS;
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
    const lines = this.isInParts && this.trackHeader?.lines;
    const said = lines && Number(/PART-HOLD-BACK=([\d.]+)/.exec(lines.join())?.[1]);
    return said
      ? Math.max(said * 1_000, this.target * 2, this.leastHoldBack)
      : this.target * TARGETS_BEHIND;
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
    return this.stripes.some((stripe) => stripe.parent === peer || stripe.assigned.parent === peer);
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
