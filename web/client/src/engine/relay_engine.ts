/**
 * The relay engine decides what to request, verify and serve, and when to fall back to the CDN. It
 * is pure, and does the same as the Rust engine in `peer/core`.
 *
 * A shell passes each event to {@link RelayEngine.handle} and then executes the
 * {@link RelayEngine.commands}. Time is an argument in milliseconds and never runs backwards.
 * Frequent events update only the state that they concern. Everything that depends on time or on
 * other changes is decided in a tick, each time from the current state alone.
 *
 * Invariant: no chunk is stored, published or relayed unless a statement signed by a
 * trusted key vouches for it.
 *
 * The engine uses no socket and no clock, takes its random numbers from a
 * seed, and does not know HLS.
 */
import { BUSY_TICK, IDLE_TICK, TICKS_IN_SPARE, TICK_AGAIN } from "../constants/core/engine.js";
import { PARTS } from "../constants/model/ids.js";
import type { ObjectKey } from "../media/object.js";
import type { SignedStatement, TrustedKeys } from "../media/statement.js";
import { NO_MESH, onAssignment, onTracksWanted, onWelcome } from "./assignment.js";
import { tendBypass } from "./bypass.js";
import { Lease, type Fetch } from "./cdn.js";
import { CdnSpeed } from "./cdn_speed.js";
import { onFetch, tendFetches } from "./fetching.js";
import type { Link } from "./link.js";
import {
  closeLinksAfterSleep,
  onBuffered,
  isInLan,
  onLinkDown,
  onLinkFailed,
  onLinkUp,
  onPing,
  syncLinks,
  tendLinks,
} from "./links.js";
import { advertise } from "./offers.js";
import { Hashing, onHashed } from "./hashing.js";
import { Overload } from "./overload.js";
import { tendFeed, tendParents } from "./parents.js";
import { onPlayerFetches, onPlayerWants, play } from "./player.js";
import { onFrame } from "./receive.js";
import { reportSources, sourceState } from "./reports.js";
import { Ring } from "./ring.js";
import { scheduleChunks } from "./schedule.js";
import { updateNeededUpload, pump } from "./serving.js";
import { onPlayerLoaded, onPlayerSeeks, tendShift } from "./shift.js";
import { onFeed } from "./statements.js";
import type { Track } from "./track.js";
import { Uplink } from "./uplink.js";
import {
  inOrder,
  noCounts,
  type Command,
  type EngineConfig,
  type Event,
  type Generation,
  type HeldEdge,
  type Publication,
  type TrackAssignment,
} from "./types.js";

const MASK = BigInt("0xffffffffffffffff");

export class RelayEngine {
  now = 0;
  readonly commands: Command[] = [];
  #randomState: bigint;
  /** Whether something changed that requires a tick at once. */
  dirty = false;
  #lastTick = 0;
  nextTick = 0;

  incarnation: bigint | undefined;
  generation: Generation = { incarnation: 0n, term: 0n, index: 0n };
  keys: TrustedKeys = new Map();
  children = new Set<string>();
  /** The child for each of the keys that {@link childName} makes. */
  stripeChildren = new Map<string, string>();
  /** Whether the orchestrator knows of no other peer in this one's LAN. */
  isAloneInLan = false;
  mesh = NO_MESH;

  readonly feed = { wanted: false, open: false, caughtUp: false };
  master: SignedStatement | undefined;
  /** The latest verified statements: hashes of their bytes, and the objects that they describe. */
  readonly verified = new Map<string, ObjectKey | undefined>();
  /** Statements about tracks that are not assigned to this peer, in case they will be. */
  spare = new Ring(0);
  readonly spareHeaders = new Map<number, SignedStatement>();

  hasPlayer = false;
  /** The newest downloads of a time-shifted player that are not signed yet. */
  loaded: Uint8Array[] = [];
  /** The tracks that the player reads, and those that it has left since the last assignment. */
  wanted: readonly string[] = [];
  left: readonly string[] = [];
  assigned: readonly TrackAssignment[] = [];

  tracks: Track[] = [];
  readonly ring: Ring;
  readonly links = new Map<string, Link>();
  /** Peers that sent invalid data, and the time until which they are not linked to. */
  readonly separated = new Map<string, number>();

  readonly fetches = new Map<number, Fetch>();
  nextFetch = 0;
  ignoresRanges = false;
  /** Whether this viewer's line has ever been out, as happens with Wi-Fi. */
  hadOutage = false;
  readonly lease: Lease;
  readonly cdnSpeed = new CdnSpeed();

  readonly uplink: Uplink;
  readonly hashing = new Hashing();
  readonly overload = new Overload();
  /** The child that was served last. The next turn begins with the one after it. */
  served = "";

  readonly counters = noCounts();
  /** The bytes from the CDN, by the reason for which the scheduler requested them. */
  readonly cdnBytesByReason = { planned: 0, urgent: 0, onlySource: 0, othersLate: 0 };

  constructor(readonly config: EngineConfig) {
    const random = config.seed ^ 0x9e37_79b9_7f4a_7c15n;
    this.#randomState = random === 0n ? 1n : random;
    this.ring = new Ring(config.ringBytes);
    this.lease = new Lease(config.defaultLease);
    this.uplink = new Uplink(config.uploadIsLimited, this.overload.lag);
  }

  /** Handles an event. The caller must then execute all {@link commands}. */
  handle(event: Event, now: number): void {
    this.now = Math.max(this.now, now);
    const late = this.now - this.timeout();
    // A relay has no viewer to protect.
    if (late >= 0 && this.config.role !== "relay") this.overload.onTimer(late, this.now);
    closeLinksAfterSleep(this);
    this.#take(event);
    if (this.dirty || this.now >= Math.min(this.nextTick, this.#lastTick + TICK_AGAIN))
      this.#tick();
    pump(this);
  }

  #take(event: Event): void {
    switch (event.type) {
      case "welcome":
        onWelcome(this, event.incarnation, event.keys);
        break;
      case "session_lost":
        this.mesh = { ...this.mesh, cdn: "open" };
        break;
      case "assignment":
        onAssignment(this, event.assignment);
        break;
      case "link_up":
        onLinkUp(this, event.peer);
        break;
      case "link_failed":
        onLinkFailed(this, event.peer, event.reason);
        break;
      case "link_down":
        onLinkDown(this, event.peer, event.reason);
        break;
      case "frame":
        onFrame(this, event.peer, event.bytes);
        break;
      case "ping":
        onPing(this, event.peer, event.bytes);
        break;
      case "buffered":
        onBuffered(this, event.peer, event.bytes);
        break;
      case "feed":
        onFeed(this, event.event);
        break;
      case "fetch":
        onFetch(this, event.id, event.update);
        break;
      case "player_wants":
        onPlayerWants(this, event.object, event.within);
        break;
      case "tracks_wanted":
        onTracksWanted(this, event.tracks);
        break;
      case "player":
        this.hasPlayer = event.isPresent;
        break;
      case "player_fetches":
        onPlayerFetches(this, event.object);
        break;
      case "player_seeks":
        onPlayerSeeks(this, event.place);
        break;
      case "player_loaded":
        onPlayerLoaded(this, event.body);
        break;
      case "player_measured":
        this.cdnSpeed.onHead(event.latency, true, this.now);
        this.cdnSpeed.onTransfer(event.length, event.transfer);
        break;
      case "hashed":
        onHashed(this, event.bytes, event.hash);
        break;
      case "timeout":
        break;
    }
  }

  /** Returns when to call {@link handle} with a timeout. It may change with each event. */
  timeout(): number {
    return Math.min(this.nextTick, this.uplink.readyAt() ?? Infinity);
  }

  #tick(): void {
    this.dirty = false;
    for (const track of this.tracks) play(this, track);
    if (this.config.role !== "relay") this.#tendOverload();
    if (Math.floor(this.now / 1_000) > Math.floor(this.#lastTick / 1_000)) updateNeededUpload(this);
    this.#lastTick = this.now;
    this.uplink.tend(this.now);
    tendLinks(this);
    syncLinks(this);
    for (const track of this.tracks) {
      tendParents(this, track);
      if (track.shift) tendShift(this, track);
      else tendBypass(this, track);
    }
    tendFetches(this);
    const spare = scheduleChunks(this);
    advertise(this);
    if (!this.isShifted) {
      for (const track of this.tracks) reportSources(this, track);
      tendFeed(this);
    }
    this.#makeRoom();
    this.#schedule(spare);
  }

  #tendOverload(): void {
    const { now, overload } = this;
    const isLow = (one: Track): boolean =>
      one.treeFlowed && !one.bypass && one.buffer(now) < one.margin * 2;
    if (this.links.size === 0 || !this.tracks.some(isLow)) return;
    // Alone, a viewer would take a shared line away from its neighbours in the LAN.
    const isShared =
      this.mesh.cdn !== "open" || [...this.links.keys()].some((peer) => isInLan(this, peer));
    if (overload.lag.isBusy || !isShared) overload.onLowBuffer(this.uplink.isExhausted, now);
  }

  /** The upload that this viewer can spare. For the orchestrator, 0 means that nothing was measured. */
  get spareBps(): number {
    return Math.min(this.uplink.spareBps, this.now < this.overload.childlessUntil ? 1 : Infinity);
  }

  #schedule(spare: number): void {
    const interval = Math.max(Math.floor(spare / TICKS_IN_SPARE), BUSY_TICK);
    let at = this.now + Math.min(interval, IDLE_TICK);
    for (const link of this.links.values())
      if (link.phase === "up") at = Math.min(at, link.liveness.timeout(this.now));
    // Wait at least 1 ms, so that a link that stays dead cannot cause a busy loop.
    this.nextTick = Math.max(at, this.now + 1);
  }

  #makeRoom(): void {
    const kept = Math.max(0, ...this.tracks.map((track) => track.target * 4 + track.playout.lag));
    const evicted = this.ring.evict(Math.max(0, this.now - kept));
    for (const { index } of this.tracks)
      if (index !== undefined) evicted.push(...this.ring.prune(index));
    for (const object of evicted) this.publish({ type: "evicted", object });
  }

  publish(publication: Publication): void {
    this.commands.push({ type: "publish", publication });
  }

  /** Whether the player is far behind live, or in a recording. */
  get isShifted(): boolean {
    return this.tracks[0]?.shift !== undefined;
  }

  trackOf(index: number): Track | undefined {
    return this.tracks.find((track) => track.index === index);
  }

  /** Returns the track that has this one's segments in parts, if this peer has it. */
  partsOf(index = NaN): Track | undefined {
    return this.trackOf(index + PARTS);
  }

  /**
   * The tracks that the player gets. It gets no whole segments of a track that it gets in parts.
   */
  get played(): Track[] {
    return this.tracks.filter(({ index }) => !this.partsOf(index));
  }

  /**
   * Returns a pseudo-random number (xorshift64*, Vigna 2016). The same seed gives the same numbers.
   * They are for jitter and nonces, not for secrets.
   */
  random(): bigint {
    let x = this.#randomState;
    x ^= x >> 12n;
    x ^= (x << 25n) & MASK;
    x ^= x >> 27n;
    this.#randomState = x;
    return (x * 0x2545_f491_4f6c_dd1dn) & MASK;
  }

  /** Returns the sources and children of each stripe, which a reopened session reports. */
  held(): HeldEdge[] {
    if (this.isShifted) return [];
    return this.tracks.flatMap((track) =>
      track.stripes.map((stripe, number) => ({
        track: track.name,
        stripe: number,
        source: sourceState(this, track, stripe).source,
        children: inOrder(this.links)
          .filter(
            ([, link]) =>
              track.index !== undefined && link.takes(track.index, number, track.stripes.length),
          )
          .map(([peer]) => peer),
      })),
    );
  }

  /** Returns the modelled state of the player. Each value is that of the worst track. */
  playout(now: number): { buffer: number; latency: number; stalls: number; stalledMs: number } {
    const players = this.played.map((track) => track.playout);
    return {
      buffer: players.length ? Math.min(...this.played.map((track) => track.buffer(now))) : 0,
      latency: Math.max(0, ...players.map((playout) => playout.latency(now))),
      stalls: Math.max(0, ...players.map(({ stalls }) => stalls)),
      stalledMs: Math.max(0, ...players.map(({ stalledMs }) => stalledMs)),
    };
  }
}

/** Returns the key for a child that takes a stripe of a track. */
export function childName(track: string, stripe: number, peer: string): string {
  return `${track}/${stripe}/${peer}`;
}
