/**
 * Decides what the trees send the viewer: the tracks that its player requests, unless the player is too far
 * behind live or the connection has no bandwidth to spare. The session stays in both cases. Pure.
 */
import { REACH } from "../constants/proxy/time_shift.js";
import { NO_TRACK } from "../engine/types.js";
import { isInParts } from "../media/object.js";
import type { Descriptor, MasterHeader, MasterTrack } from "../media/statement.js";
import type { Context } from "./context.js";
import { Demand } from "./demand.js";
import { Downlink, type Load } from "./downlink.js";
import type { Rate } from "./rate.js";
import { TimeShift } from "./time_shift.js";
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
  readonly downlink: Downlink;
  /** The tracks whose statements are missing. */
  readonly bypassed = new Set<string>();
  #received: string[] = [];
  #changedAt = 0;
  /** The rendition that the CDN's budget denies the viewer. It stays wanted, so that it can come back. */
  #withheld: MasterTrack | undefined;
  /** Whether the descriptors show a rewind that the player does not. Its return to live shows only there too. */
  #isBehind = false;
  /** The requests whose tracks are searched for, and the tracks at their time if these were still in use. */
  #searches: [url: string, followed: readonly MasterTrack[]][] = [];
  #isTold = false;

  constructor(
    private readonly context: Context,
    readonly tracks: Tracks,
    rate: Rate,
  ) {
    this.downlink = new Downlink(rate);
    this.#update();
  }

  /** Why the viewer receives nothing for now. */
  get pause(): "behind" | "narrow" | undefined {
    return this.#isBehind ? "behind" : this.downlink.isNarrow ? "narrow" : undefined;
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
      this.downlink.rate.fell();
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
    if (this.context.now >= this.downlink.overdueAt) this.#update();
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
    const bps = Math.max(0, ...this.demand.tracks.map(({ bandwidthBps }) => bandwidthBps));
    return Math.min(REACH, (this.context.viewer.memoryBytes * 8_000) / bps || Infinity);
  }

  /** Records how far behind live a request is, in ms. A guess can only bring the viewer back. */
  locate(behind: number, isGuess: boolean): void {
    if (behind <= this.#reach || !isGuess) this.#isBehind = behind > this.#reach;
    this.#update();
  }

  /** Records that the player downloads a segment beside the tree. If that is slow, the connection is. */
  watch(track: MasterTrack, durationMs: number): void {
    const receives = this.flows(track) || this.sharesShifted;
    if (receives && !this.isUnread && !this.tracks.hasParts)
      this.downlink.watch(this.tracks.rung(track), durationMs, this.context.now);
  }

  /** Decides anew after a download of the player. A viewer that `isProving` its bytes gets each segment twice. */
  measured(isProving: boolean): void {
    this.downlink.measured(this.#load, isProving ? this.newest : [], this.context.now);
    this.#update();
  }

  get #load(): Load {
    const variant = this.demand.tracks.find(({ kind }) => kind === "variant");
    return {
      rung: variant ? this.tracks.rung(variant) : { own: 0 },
      hasParts: this.tracks.hasParts,
      sparesCdn: this.context.admission.sparesCdn,
    };
  }

  #update(): void {
    const wanted = this.demand.tracks;
    this.downlink.update(this.#load, this.context.now);
    if (this.#withheld && !wanted.includes(this.#withheld)) wanted.push(this.#withheld);
    const isLive = !this.pause && !this.shift.isActive && wanted.length > 0;
    const names = isLive ? wanted.map(({ name }) => name) : [NO_TRACK];
    if (names.sort().join() === this.#received.join()) return;
    this.#received = names;
    this.#changedAt = this.context.now;
    this.#isTold = false;
  }
}
