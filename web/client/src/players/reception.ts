/**
 * Decides what the trees send the viewer: the tracks that its player requests, unless the player is too far
 * behind live or the connection has no bandwidth to spare. The session stays in both cases. Pure.
 */
import { NO_TRACK } from "../engine/types.js";
import { isInParts } from "../media/object.js";
import type { Descriptor, MasterHeader, MasterTrack } from "../media/statement.js";
import type { Context } from "./context.js";
import { Demand } from "./demand.js";
import { SETTLING_MS, type Rate } from "./rate.js";
import { REACH_MS, TimeShift } from "./time_shift.js";
import type { Tracks } from "./tracks.js";
import type { Participation } from "../membership/participation.js";

/** How many requests wait for a search at most. */
const MAX_SEARCHES = 16;
/** An assignment that lacks a wanted rendition for this long, in ms, is not merely outdated. */
const ASSIGNED_MS = 3_000;

/** Finds a request's track, for a front end that knows the player's playlists. */
export type Rendition = (master: MasterHeader) => MasterTrack | undefined;

export class Reception {
  readonly demand = new Demand();
  readonly shift = new TimeShift();
  /** The tracks whose statements are missing. */
  readonly bypassed = new Set<string>();
  #received: string[] = [];
  #changedAt = 0;
  /** The rendition that the CDN's budget denies the viewer. It stays wanted, so that it can come back. */
  #withheld: MasterTrack | undefined;
  /** Whether the descriptors show a rewind that the player does not. Its return to live shows only there too. */
  #isBehind = false;
  #isNarrow = false;
  /** When a download last showed that the connection limits the player. */
  #limitedAt = -Infinity;
  /** When a download beside the tree is so late that the connection must be slow. */
  doubtAt = Infinity;
  /** The requests whose tracks are searched for, and the tracks at their time if these were still in use. */
  #searches: [url: string, followed: readonly MasterTrack[]][] = [];
  #isTold = false;

  constructor(
    private readonly context: Context,
    readonly tracks: Tracks,
    private readonly rate: Rate,
  ) {
    this.#update();
  }

  /** Why the viewer receives nothing for now. */
  get pause(): "behind" | "narrow" | undefined {
    return this.#isBehind ? "behind" : this.#isNarrow ? "narrow" : undefined;
  }

  /** The newest object of each of the player's tracks. */
  get newest(): Descriptor[] {
    return this.demand.tracks.flatMap((track) => this.tracks.objects(track).slice(-1));
  }

  /** Whether the signer reads none of the player's tracks, because nobody shares them. */
  get isUnread(): boolean {
    return this.newest.length > 0 && this.newest.every(({ isUnread }) => isUnread);
  }

  /** Whether a track is shared in whole segments, which cannot answer requests for parts. */
  get hasOnlySegments(): boolean {
    return this.newest.some(
      ({ key }) => !isInParts(key.track) && this.context.viewer.loaded(key) > 0,
    );
  }

  get isSearching(): boolean {
    return this.#searches.length > 0;
  }

  get hasNeighbour(): boolean {
    const { children = [], sources = [] } = this.context.viewer.statistics() ?? {};
    return children.length > 0 || sources.some(({ source }) => typeof source === "object");
  }

  flows({ name }: MasterTrack): boolean {
    return (
      !!this.context.viewer.counters && this.#received.includes(name) && !this.bypassed.has(name)
    );
  }

  /** Returns whether the node has assigned only the lowest rendition. The caller must make the player follow. */
  isLowered(now: number): boolean {
    const sources = this.context.viewer.statistics()?.sources ?? [];
    const assigned = this.tracks.all.filter(
      ({ kind, name }) =>
        kind === "variant" && sources.some(({ track }) => track.replace("-parts", "") === name),
    );
    const isLowest = (track: MasterTrack): boolean => !this.tracks.rung(track).lower;
    if (assigned.length === 0 || !assigned.every(isLowest)) this.#withheld = undefined;
    else if (now > this.#changedAt + ASSIGNED_MS)
      this.#withheld ??= this.demand.tracks.find((track) => !isLowest(track));
    return this.#withheld !== undefined;
  }

  /** Follows the track of a request, and returns it if it is known by now. */
  follow(
    participation: Participation,
    url: string,
    rendition?: Rendition,
  ): MasterTrack | undefined {
    const { tracks, demand } = this;
    const { now } = this.context;
    const known = tracks.known(url);
    if (known?.isExact) participation.matched(now);
    if (rendition) return this.#choose(participation, tracks.master && rendition(tracks.master));
    if (known?.isExact) return this.#choose(participation, known.track);
    if (!this.context.viewer.counters) return undefined;
    // While the player requests known names, similar ones belong to something else, such as a preview.
    const followed = participation.isLongAgo(participation.matchedAt, now) ? [] : demand.tracks;
    this.#searches = [...this.#searches.slice(1 - MAX_SEARCHES), [url, followed]];
    return demand.tracks.find(({ name }) => name === known?.track.name);
  }

  #choose(participation: Participation, track: MasterTrack | undefined): MasterTrack | undefined {
    if (
      track &&
      this.demand.requested(track, participation.segmentMs, this.context.now) &&
      !this.#withheld
    )
      this.rate.fell();
    this.#update();
    return track;
  }

  /** Does what is due, and tells the relay engine the tracks. Several requests in a row cause one message. */
  tend(participation: Participation): void {
    this.#searches = this.#searches.filter(([url, followed]) => {
      if (this.tracks.searches(url)) return true;
      const found = this.tracks.known(url);
      if (found?.isExact || followed.every(({ kind }) => kind !== found?.track.kind))
        this.#choose(participation, found?.track);
      return false;
    });
    if (this.context.now >= this.doubtAt) {
      this.doubtAt = Infinity;
      this.rate.fell();
      this.#update();
    }
    if (!this.#isTold) this.context.commands.push(["tracks", this.#received]);
    this.#isTold = true;
  }

  /** Records how far a request is behind the end of the player's playlist, in ms. */
  position(behind: number, segmentMs: number): void {
    this.shift.requested(behind, this.#reach, segmentMs);
    this.#isBehind &&= !this.shift.isActive;
    this.#update();
  }

  /** Whether the viewer shares with others at its position, outside the trees. */
  get sharesShifted(): boolean {
    return this.shift.isActive && !this.pause && !!this.context.viewer.counters;
  }

  get #reach(): number {
    const bps = Math.max(0, ...this.demand.tracks.map((it) => it.bandwidthBps));
    return Math.min(REACH_MS, (this.context.viewer.memoryBytes * 8_000) / bps || Infinity);
  }

  /** Records how far behind live a request is, in ms. A guess can only bring the viewer back. */
  locate(behind: number, isGuess: boolean): void {
    if (behind <= this.#reach || !isGuess) this.#isBehind = behind > this.#reach;
    this.#update();
  }

  /** Records that the player downloads a segment beside the tree. If that is slow, the connection is. */
  doubt(track: MasterTrack, durationMs: number): void {
    const receives = this.flows(track) || this.sharesShifted;
    if (!receives || this.isUnread || !this.tracks.rung(track).lower) return;
    const length = (track.bandwidthBps * durationMs) / 8_000;
    const ms = this.rate.timeFor({ length, durationMs }) + durationMs / 4;
    this.doubtAt = this.context.now + ms;
  }

  /**
   * Decides anew after a download of the player. Resuming at another moment would bring the segment that
   * it is loading. A viewer that `isProving` its bytes would get each segment twice. So would one
   * whose player climbs back after a narrow phase, because it waits for no peer and soon switches again.
   */
  measured(isProving: boolean): void {
    this.doubtAt = Infinity;
    const fitsTwice = (one: Descriptor): boolean => this.rate.timeFor(one) < one.durationMs / 3;
    const { now } = this.context;
    if (this.#isLimited) this.#limitedAt = now;
    const climbs = (track: MasterTrack): boolean =>
      this.rate.isClimbing(this.tracks.rung(track), now);
    const climbsBack = now < this.#limitedAt + SETTLING_MS && this.demand.tracks.some(climbs);
    this.#isNarrow = climbsBack || (isProving && !this.newest.every(fitsTwice));
    this.#update();
  }

  get #isLimited(): boolean {
    const hasRoom = (track: MasterTrack): boolean => this.rate.hasRoom(this.tracks.rung(track));
    // Downloads of parts take as long as the encoder does, so they do not show the bandwidth.
    return !this.demand.tracks.every(hasRoom) && !this.tracks.hasParts;
  }

  #update(): void {
    const wanted = this.demand.tracks;
    this.#isNarrow ||= this.#isLimited;
    // Downloads from a full origin do not show the connection's bandwidth.
    if (this.context.admission.sparesCdn) this.#isNarrow = false;
    if (this.#withheld && !wanted.includes(this.#withheld)) wanted.push(this.#withheld);
    const isLive = !this.pause && !this.shift.isActive && wanted.length > 0;
    const names = isLive ? wanted.map(({ name }) => name) : [NO_TRACK];
    if (names.sort().join() === this.#received.join()) return;
    this.#received = names;
    this.#changedAt = this.context.now;
    this.#isTold = false;
  }
}
