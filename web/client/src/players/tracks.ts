/**
 * Knows the channel's tracks, and finds the one that a URL belongs to by examples: the signed URLs,
 * those that the player has taken from the tree, and else those in the track's playlist. Pure.
 */
import { findLast, lastOf } from "../compat/arrays.js";
import { PARTS } from "../constants/model/ids.js";
import { fits, placeOfUrl } from "../media/place.js";
import type { Descriptor, MasterHeader, MasterTrack } from "../media/statement.js";
import type { Context } from "./context.js";
import type { Requested } from "./matcher.js";
import type { Rung } from "./rate.js";
import type { Urls } from "./urls.js";

/** How many fields of the file name may differ. Dates and hours change now and then. */
const MOST_IN_NAME = 2;
/** How many URLs of each source serve as examples. */
export const EXAMPLES = 12;

export interface Identified {
  readonly track: MasterTrack;
  /** Whether the URL differs from the examples only where they differ from each other. */
  readonly isExact: boolean;
}

export class Tracks {
  master: MasterHeader | undefined;
  /** By the name of a track. */
  readonly #listed = new Map<string, string[][]>();
  readonly #signed = new Map<string, string[][]>();
  readonly #taken = new Map<string, string[]>();
  /** Whether each playlist that was asked for has been read. */
  readonly #reads = new Map<string, boolean>();

  constructor(
    private readonly context: Context,
    private readonly urls: Urls,
  ) {}

  #descriptors(index: number): readonly Descriptor[] {
    return this.context.viewer.descriptors(index);
  }

  get all(): readonly MasterTrack[] {
    return this.master?.tracks ?? [];
  }

  get hasParts(): boolean {
    return this.all.some(({ index }) => this.#descriptors(index + PARTS).length > 0);
  }

  /** Returns a track's descriptors: those of its whole segments, or else of its parts. */
  objects({ index }: MasterTrack): readonly Descriptor[] {
    const whole = this.#descriptors(index);
    return whole.length > 0 ? whole : this.#descriptors(index + PARTS);
  }

  /** Returns a descriptor at a request's place. That is no proof that the request means it. */
  described(track: MasterTrack, { url, range }: Requested): Descriptor | undefined {
    const place = placeOfUrl(track.index, url, range);
    return findLast(this.objects(track), (object) => fits(place, object));
  }

  rung({ kind, bandwidthBps: own }: MasterTrack): Rung {
    const variants = this.all.filter((track) => track.kind === "variant" && kind === "variant");
    const all = variants.map(({ bandwidthBps }) => bandwidthBps).sort((one, other) => one - other);
    return { own, lower: findLast(all, (bps) => bps < own), better: all.find((bps) => bps > own) };
  }

  /** Estimates how far a request is behind the newest segment, in ms, or returns NaN. */
  behindMs(track: MasterTrack, { url, dateMs = NaN }: Requested, found?: Descriptor): number {
    const segments = this.objects(track).filter(({ key }) => key.kind === "segment");
    const [before, newest] = segments.slice(-2);
    if (!before || !newest) return NaN;
    if (found) return Number(newest.key.sequence - found.key.sequence) * newest.durationMs;
    const steps = (uri: string): number => {
      const last = findLast(this.urls.differences(uri, newest.uri), ({ field }) =>
        field.endsWith("#"),
      );
      return last ? Number(last.other) - Number(last.own) : 0;
    };
    const byName = (steps(url) / steps(before.uri)) * before.durationMs;
    // An ad has numbers of its own, and a session may have dates of its own.
    const both = [byName, (newest.programDateTimeMs ?? NaN) - dateMs].filter(Number.isFinite);
    return both.length > 0 ? Math.min(...both) : NaN;
  }

  /** Records that a URL of the player had the bytes of a track's object. */
  taken({ name }: MasterTrack, url: string): void {
    this.#taken.set(name, [...(this.#taken.get(name) ?? []), url].slice(-EXAMPLES));
  }

  /** Returns the track whose examples are most like a URL, unless there is none or several. */
  known(url: string): Identified | undefined {
    const distances = this.all.map((track) =>
      Math.min(...this.#examples(track).map((examples) => this.#distance(url, examples))),
    );
    const least = Math.min(...distances);
    const [track, another] = this.all.filter((_, at) => distances[at] === least);
    const isClear = least === 0 || (least < Infinity && !another);
    return track && isClear ? { track, isExact: least === 0 } : undefined;
  }

  /** Has the playlists of tracks without examples read until one fits. Returns whether that goes on. */
  searches(url: string): boolean {
    const unread = this.all.find(
      (track) => !this.#signed.has(track.name) && !this.#reads.get(readOf(track)),
    );
    if (!unread || this.known(url)?.isExact) return false;
    if (!this.#reads.has(readOf(unread))) this.context.commands.push(["list", unread]);
    this.#reads.set(readOf(unread), false);
    return true;
  }

  listed(track: MasterTrack, urls: string[][]): void {
    this.#listed.set(track.name, urls);
    this.#reads.set(readOf(track), true);
  }

  #examples(track: MasterTrack): string[][] {
    const { name, index } = track;
    const newest = [index, index + PARTS].flatMap((one) => this.#descriptors(one).slice(-64));
    const signed = ["segment", "part"].map((kind) =>
      newest.flatMap(({ key, uri }) => (key.kind === kind ? uri : [])).slice(-EXAMPLES),
    );
    // They are kept for the time in which the viewer receives another track, or none.
    if (new Set(signed[0]).size > 1) this.#signed.set(name, signed);
    const kept = [this.#signed, this.#listed].flatMap((source) => source.get(name) ?? []);
    return [...kept, this.#taken.get(name) ?? []];
  }

  #distance(url: string, examples: readonly string[]): number {
    const last = lastOf(examples);
    if (last === undefined) return Infinity;
    const fields = (one: string): string[] =>
      this.urls.differences(one, last).map(({ field }) => field);
    const varying = new Set(examples.flatMap(fields));
    const misfits = fields(url).filter((field) => !varying.has(field));
    const inName = misfits.filter((field) => field.startsWith("."));
    return inName.length > MOST_IN_NAME ? Infinity : misfits.length;
  }
}

/** The examples from an MPD, which are behind the `#`, change with its programme. */
const readOf = ({ name, uri }: MasterTrack): string => `${name}#${uri.split("#")[1] ?? ""}`;
