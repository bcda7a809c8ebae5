/**
 * Decides for the script whether its viewer is in the tree, and words the reason. Pure; times are in ms.
 *
 * The rules are those of the modules beside it. It adds what only the script can get wrong: it may not find the
 * player or its channel, or not see its requests.
 */
import type { Admission } from "./admission.js";
import { BUSY, NOT_NEEDED, WATERMARKED, obstacleOf } from "./obstacle.js";
import type { Participation } from "./participation.js";
import { Presence } from "./presence.js";
import type { Consent } from "../options.js";
import { REACH_MS } from "../players/time_shift.js";

/** Why a viewer plays without the tree. Nodes count these causes. */
export type Cause = "native_player" | "no_worker" | "other_stream" | "too_late";

/** A reason, and its cause if the page's developer should learn of it. */
export interface Finding {
  readonly why: string;
  readonly counted?: Cause;
}

/** What the script sees at one moment. */
export interface Scene {
  readonly consent: Consent;
  /** Why the viewer can never take part. */
  readonly mistake: string | undefined;
  /** Since when the stream plays on its element. Undefined if there is none. */
  readonly streamSince: number | undefined;
  /** Whether the browser's own player plays a stream. */
  readonly isNative: boolean;
  readonly isPaused: boolean;
  /** How far the player is behind the end of the stream, or NaN. */
  readonly distance: number;
  /** Since when the player downloads nothing. */
  readonly quietSince: number | undefined;
  /** Why the stream's channel is unknown. */
  readonly channelProblem: string | undefined;
  readonly isInTree: boolean;
  readonly isWatermarked: boolean;
  readonly lacksRanges: boolean;
  /** Whether the page has named a service worker. */
  readonly hasOwnWorker: boolean;
  readonly lastUrl: string;
  readonly channel: string;
  readonly origin: string | undefined;
}

export interface Decision {
  /** Why the viewer cannot take part, whatever it agrees to. */
  readonly finding: Finding | undefined;
  /** Whether the page has just begun to play, for the first time. */
  readonly beginsPlaying: boolean;
  readonly checksIn: boolean;
  readonly needsWorker: boolean;
}

const NO_STREAM = { why: "the page plays no live stream", outlook: "gone" } as const;
const NATIVE: Finding = {
  counted: "native_player",
  why:
    "the browser plays the stream itself; let the page prefer its own player where Media Source " +
    "Extensions exist, for example by asking Hls.isSupported() before canPlayType()",
};
const TOO_LATE: Finding = {
  counted: "too_late",
  why:
    "the player needs its segments before the tree has them; let it stay three segments behind " +
    "live, for example with suggestedPresentationDelay in the MPD",
};

export class ScriptMembership {
  #presence = new Presence();
  #streamSince: number | undefined;
  #hasPlayed = false;
  /** Why the tree was of no use when the viewer left. Outside, the evidence fades. */
  #whyUnused: Finding | undefined;

  constructor(
    private readonly participation: Participation,
    private readonly admission: Admission,
  ) {}

  poll(scene: Scene, now: number): Decision {
    const unready = this.#unreadiness(scene, now);
    const finding = scene.mistake ? { why: scene.mistake } : this.#finding(scene, unready, now);
    const isReady = !unready && (!finding || finding.why === NOT_NEEDED);
    const beginsPlaying = isReady && !this.#hasPlayed;
    this.#hasPlayed ||= isReady;
    const wantsWorker = scene.hasOwnWorker || isUnseen(this.participation, now);
    const stays = scene.isInTree && !finding && scene.consent !== "off";
    return {
      finding,
      beginsPlaying,
      checksIn: !unready || scene.isNative,
      // The worker is installed only for viewers that have agreed, and that the channel admits.
      needsWorker: wantsWorker && stays && !scene.isPaused,
    };
  }

  /** Returns why the script has no player of the channel that has started. */
  #unreadiness(scene: Scene, now: number): Finding | undefined {
    const { streamSince, quietSince, channelProblem } = scene;
    if (streamSince !== undefined && streamSince !== this.#streamSince) {
      this.#streamSince = streamSince;
      this.#presence = new Presence();
      // A newcomer has joined for this stream, before it was found on the page.
      if (!this.admission.isNewcomer(now)) this.participation.beginStream(now);
    }
    const idleness = streamSince === undefined ? NO_STREAM : undefined;
    // Behind live, a player loads far ahead at once.
    const isBuffered = scene.distance > REACH_MS;
    const absence = this.#presence.poll({ idleness, isBuffered, quietSince }, now);
    if (absence && scene.isNative) return NATIVE;
    const why = absence ?? channelProblem;
    return why === undefined ? undefined : { why };
  }

  #finding(scene: Scene, unready: Finding | undefined, now: number): Finding | undefined {
    const { admission, participation } = this;
    const { isWatermarked } = scene;
    const isAbsent = !!unready && !admission.isNewcomer(now);
    const unused = isAbsent ? undefined : participation.poll(now, scene.isInTree);
    this.#whyUnused = unused && (this.#whyUnused ?? whyUnused(scene, participation, now));
    // A viewer that has not agreed is told that, and not that it is not needed.
    const isNeeded = admission.isNeeded(now) || scene.consent === "off";
    // The script cannot hold its player back, so it never waits.
    const obstacle = obstacleOf({ isAbsent, isWatermarked, unused, isWaiting: false, isNeeded });
    if (obstacle === "absent") return unready;
    if (obstacle === "watermarked") return { why: WATERMARKED };
    return obstacle === "not_needed" ? { why: NOT_NEEDED } : this.#whyUnused;
  }
}

function whyUnused(scene: Scene, participation: Participation, now: number): Finding {
  if (participation.unused === "late") return TOO_LATE;
  if (participation.unused === "busy") return { why: BUSY };
  if (scene.isPaused) return { why: "playback is paused" };
  if (isUnseen(participation, now))
    return {
      counted: "no_worker",
      why: "the player reads in a Web Worker, or with a fetch from before this script",
    };
  if (scene.lacksRanges)
    return {
      counted: "other_stream",
      why: "the CDN ignores Range, so the viewer's own URLs need viewer_address_parts in the policy",
    };
  if (participation.hasTaken) return { why: "the player no longer reads the channel's segments" };
  return {
    counted: "other_stream",
    why: `the tree has none of its segments: it reads ${scene.lastUrl.split("?")[0]}, and the channel "${scene.channel}" is ${scene.origin ?? "unknown"}`,
  };
}

/** Whether the player's requests do not pass the page's wrappers or the worker. */
function isUnseen(participation: Participation, now: number): boolean {
  const isSilent = participation.isLongAgo(participation.requestedAt, now);
  return participation.hasFoundNothing(now) && !participation.lingers(now) && isSilent;
}
