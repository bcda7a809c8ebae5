/**
 * Decides whether the player is behind live or in a recording, and how long its requests wait for the
 * engine to get there. Pure; times are in ms.
 */
import { LIVE_SEGMENTS, REACH, SEEK_WAIT } from "../constants/proxy/time_shift.js";
import type { MasterTrack } from "../media/statement.js";
import type { Requested } from "./matcher.js";

export const REACH_MS = REACH;
/**
 * With this much buffer, a request waits for a segment's duration. hls.js would load 60 MB at once, which is more
 * than the viewer can keep for those behind it.
 */
const PACED_BUFFER = 30_000;
/** The longest such wait. */
const LONGEST_PACE = 6_000;

export class TimeShift {
  isActive = false;
  hasEnded = false;
  #wasLive = false;
  #undescribedSince: number | undefined;
  readonly #witnesses = new Map<MasterTrack["kind"], Requested>();

  /** Records whether a track's header has an end. */
  headed(hasEnded: boolean): void {
    this.hasEnded = hasEnded;
    this.#wasLive ||= !hasEnded;
  }

  /** Records how far a request is behind the end of the player's playlist. NaN changes nothing. */
  requested(behind: number, reach: number, segmentMs: number): void {
    const live = segmentMs * LIVE_SEGMENTS;
    if (behind > Math.max(reach, live) || (this.hasEnded && !this.#wasLive)) this.isActive = true;
    else if (behind <= live && !this.hasEnded) {
      this.isActive = false;
      this.#undescribedSince = undefined;
    }
  }

  /** Returns whether to wait for a request's descriptor. */
  awaitsDescriptor(isDescribed: boolean, now: number): boolean {
    if (isDescribed) this.#undescribedSince = undefined;
    return !isDescribed && now < (this.#undescribedSince ??= now) + SEEK_WAIT;
  }

  /**
   * Whether a request is the first of its kind of track whose segment is signed. If the front end has missed the
   * first responses, only the CDN's answer to it can show whether the viewer's CDN has the signed version.
   */
  isWitness(request: Requested, { kind }: MasterTrack, isSigned: boolean): boolean {
    if (isSigned && !this.#witnesses.has(kind)) this.#witnesses.set(kind, request);
    return this.#witnesses.get(kind) === request;
  }
}

/** Whether a request that has `waited` so long is still too early. */
export const isEarly = (buffer: number, waited: number, segmentMs: number): boolean =>
  buffer > PACED_BUFFER && waited < Math.min(segmentMs, LONGEST_PACE);
