/**
 * Decides for the adapter whether its viewer is in the tree. Pure; times are in ms.
 *
 * The rules are those of the client's `membership/`. This module adds what only the adapter has: several players,
 * and pages that know only the channel, whose URL a session tells.
 */
import type { Consent } from "@espalier/client";
import {
  BUSY,
  WATERMARKED,
  obstacleOf,
  type Admission,
  type Participation,
  type Unused,
} from "@espalier/client/internal";

/** How long a page may take to load a stream before it gets a session to learn the URL, and how long it keeps that. */
export const URL_QUERY_DELAY = 5_000;
export const URL_QUERY_LINGER = 15_000;

/** What a player's fragments have shown. */
export interface Judgement {
  /** The reason for `onLeft`. */
  readonly why: string;
  /** The cause that nodes count, if the page's developer should learn of it. */
  readonly counted?: "too_late" | "other_stream" | undefined;
}

export class AdapterMembership {
  /** What the viewer was told last. It is `off` while no player needs the tree. */
  #told: Consent = "off";
  #unused: Unused | undefined;
  #isWatermarked = false;
  #queriesUrl = false;

  /**
   * Judges the tree after a fragment, and only then, because a paused viewer may stay for others. Returns the result
   * if the tree has begun or ceased to be of use.
   */
  judge(
    participation: Participation,
    isWatermarked: boolean,
    hasSession: boolean,
    now: number,
  ): Judgement | undefined {
    const wasOfUse = !this.#isWatermarked && !this.#unused;
    const unused = participation.poll(now, hasSession);
    this.#unused = unused;
    this.#isWatermarked = isWatermarked;
    if (wasOfUse === (!isWatermarked && !unused)) return undefined;
    if (isWatermarked) return { why: WATERMARKED };
    if (unused === "busy") return { why: BUSY };
    if (unused === "late")
      return { why: "the tree has its segments too late", counted: "too_late" };
    const counted = unused && "other_stream";
    return { why: "the tree has nothing that this player reads", counted };
  }

  /** Begins or ends a session that only asks for the channel's URL. A page that has loaded a stream needs none. */
  queryUrl(isWanted: boolean, hasSource: boolean): void {
    this.#queriesUrl = isWanted && !hasSource;
  }

  /** Returns the consent with which the viewer runs from now on, if that has changed. */
  poll(
    consent: Consent,
    isAbsent: boolean,
    admission: Admission,
    now: number,
  ): Consent | undefined {
    const queriesUrl = this.#queriesUrl;
    const obstacle = obstacleOf({
      isAbsent: isAbsent && !queriesUrl,
      isWatermarked: this.#isWatermarked,
      unused: this.#unused,
      isWaiting: admission.isWaiting && !queriesUrl,
      isNeeded: admission.isNeeded(now) || queriesUrl,
    });
    const before = this.#told;
    this.#told = obstacle ? "off" : consent;
    return this.#told === before ? undefined : this.#told;
  }
}
