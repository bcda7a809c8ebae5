/**
 * Holds a request until the relay engine receives its track, or has reached its position. Pure; times are in ms.
 *
 * ```text
 *  live:     joining ─┬─► delivery
 *  shifted:  seeking ─┘
 * ```
 */
import { JOINING } from "../constants/proxy/jobs/hold.js";
import { STARTING_BUFFER } from "../constants/proxy/time_shift.js";
import { placeOfUrl } from "../media/place.js";
import type { MasterTrack } from "../media/statement.js";
import type { Context } from "./context.js";
import { bufferOf, isStarting, spareOf, type Exchange } from "./exchange.js";
import type { Requested } from "./matcher.js";
import type { Reception } from "./reception.js";
import { isEarly } from "./time_shift.js";

export class Hold {
  /** The indices of the player's tracks that the relay engine has begun to receive. */
  readonly begun = new Set<number>();
  /** The requests whose responses are being hashed. */
  readonly hashing = new Set<Requested>();
  /** The counters of the last relay engine that has had the master header. Each session has a new one. */
  masterOf: object | undefined;
  #wasInVain = false;
  /** When the first request could have waited for the viewer to join. */
  #firstAt: number | undefined;

  constructor(private readonly context: Context) {}

  /**
   * Whether a new request should be held. It has no track if that is not known yet. The player can wait for
   * `spareMs` without taking that for a slow connection.
   */
  awaits(reception: Reception, track: MasterTrack | undefined, spareMs: number): boolean {
    const { now, viewer, admission } = this.context;
    if (reception.sharesShifted) return !!track || reception.demand.tracks.length === 0;
    if (this.#wasInVain || !viewer.counters) return false;
    const isJoining =
      this.begun.size === 0 &&
      spareMs >= STARTING_BUFFER &&
      now < (this.#firstAt ??= now) + JOINING;
    if (!track) return admission.isNewcomer || (isJoining && this.masterOf !== viewer.counters);
    const waits = admission.sparesCdn || isJoining;
    return waits && reception.flows(track) && !this.begun.has(track.index);
  }

  /** Returns whether a request is held on. */
  lasts(reception: Reception, exchange: Exchange, segmentMs: number): boolean {
    const { track, rendition, beganAt } = exchange;
    const waited = this.context.now - beganAt;
    const waits = reception.sharesShifted
      ? this.#seek(reception, exchange, segmentMs)
      : this.#join(reception, exchange, waited);
    // A search that has just ended has yet to be followed.
    const isUnknown =
      !track && reception.tracks.master && (rendition ?? (waited > 0 && !reception.isSearching));
    return waits && !isUnknown;
  }

  #join(reception: Reception, exchange: Exchange, waited: number): boolean {
    this.#wasInVain ||= waited > JOINING;
    return this.awaits(reception, exchange.track, spareOf(exchange, this.context.now));
  }

  /** Takes the relay engine to a request behind live. Returns whether that goes on waiting. */
  #seek({ tracks, shift }: Reception, exchange: Exchange, segmentMs: number): boolean {
    const { now, viewer, commands } = this.context;
    const { request, track, beganAt } = exchange;
    if (track && !exchange.isSought && this.masterOf === viewer.counters) {
      exchange.isSought = true;
      commands.push(["seeks", placeOfUrl(track.index, request.url, request.range)]);
    }
    if (isStarting(exchange, this.context)) return false;
    const isDescribed = !!track && !!tracks.described(track, request);
    if (shift.awaitsDescriptor(isDescribed, now)) return true;
    // The last response may show that the recording was replaced.
    if (isDescribed && this.hashing.size > 0) return true;
    if (!isDescribed || track.kind !== "variant") return false;
    // A player that notices the wait would choose a lower rendition.
    const { lower, better } = tracks.rung(track);
    const mayPace = request.isTimeReported ?? (lower ?? better) === undefined;
    return mayPace && isEarly(bufferOf(exchange, now), now - beganAt, segmentMs);
  }
}
