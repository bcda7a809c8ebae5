/**
 * Decides when a viewer checks in at the origin's budget, what it says, and what follows from the answer: whether
 * it is needed, must wait, or is a newcomer at a full origin. Pure; times are in ms.
 *
 * A viewer that gets no answer plays, and shares if it may.
 */
import {
  ANSWER_TIMEOUT,
  FIRST_INTERVAL,
  SETTLED_INTERVAL,
} from "../constants/proxy/membership/admission.js";
import type { Consent } from "../options.js";
import type { CheckIn, Verdict } from "../players/lookup.js";

/** How long a viewer that found the origin full counts as a newcomer. */
const NEWCOMER = 20_000;

/** What a front end knows of its viewer. */
export interface Watcher {
  readonly consent: Consent;
  /** Whether a node may learn of it without consent, because it is measured anyway. */
  readonly isKnown: boolean;
  readonly isWatching: boolean;
  /** Whether its player can be held back, and kept at the lowest rendition. */
  readonly isSteered?: boolean;
  /** The media bytes that it has got from the CDN. */
  readonly fromCdn: number;
}

/** The same, with what the shell knows. */
export interface Visitor extends Watcher {
  /** The upload that its session would begin with. */
  readonly uploadBps: number;
  readonly mobile: boolean;
  readonly hasSession: boolean;
  /** Whether it receives nothing, even with a session. */
  readonly isPaused: boolean;
  /** What keeps it outside the trees, as in `CheckInRequest.outside`. */
  readonly obstacle: string | undefined;
  /** The rate of its player's last download since the last call, or 0. */
  readonly downloadBps: number;
}

export const mayCall = ({ consent, isKnown }: Pick<Watcher, "consent" | "isKnown">): boolean =>
  consent !== "off" || isKnown;

export class Admission {
  /** Undefined until a node has answered, or failed to. */
  verdict: Verdict | undefined;
  #said: CheckIn | undefined;
  #answerDueAt = Infinity;
  #newcomerUntil = 0;

  /** Begins to wait for the first answer. */
  begin(now: number): void {
    this.#answerDueAt = now + ANSWER_TIMEOUT;
  }

  /** Forgets the verdict, so that the viewer can check in for another channel. */
  forgetVerdict(): void {
    this.verdict = undefined;
    this.#answerDueAt = Infinity;
  }

  /** Returns what to say, if a call is due. */
  checkIn(visitor: Visitor): CheckIn | undefined {
    const { verdict } = this;
    const outside = outsideOf(visitor);
    // A node that counts no others still wants to know when the viewer joins or leaves the trees.
    const isSettled = verdict && !verdict.again_ms && this.#said?.outside === outside;
    const counts = visitor.isWatching || !verdict || this.isWaiting;
    if (!mayCall(visitor) || !counts || isSettled) return undefined;
    return (this.#said = {
      agreed: visitor.consent !== "off",
      upload_bps: offeredBps(visitor),
      admitted: !visitor.isSteered || (!!verdict && !this.isWaiting),
      place: verdict?.place ?? 0,
      can_lower: !!visitor.isSteered,
      in_tree: visitor.hasSession && !visitor.isPaused,
      outside,
      bytes_from_cdn: visitor.fromCdn,
      download_bps: visitor.downloadBps,
    });
  }

  /** Takes the answer, if one came. Returns whether the viewer should join before its first segment. */
  answered(answer: Verdict | undefined, now: number): boolean {
    const wasOutside = !this.verdict || this.isWaiting;
    this.verdict = answer ?? { ...this.verdict, place: 0, lowered: false };
    const isLetIn = wasOutside && !this.isWaiting;
    const joins = isLetIn && !!this.verdict.origin_full && !!this.#said?.agreed;
    if (joins) this.#newcomerUntil = now + NEWCOMER;
    return joins;
  }

  /** When to look again whether a call is due. */
  get pollInterval(): number {
    return this.verdict ? this.verdict.again_ms || SETTLED_INTERVAL : FIRST_INTERVAL;
  }

  /** Whether the node counts the viewer, and so must learn at once if its consent changes. */
  get isCounted(): boolean {
    return !!this.verdict?.again_ms;
  }

  get isWaiting(): boolean {
    return !!this.verdict?.place;
  }

  /** Whether the viewer should share, or be asked to. */
  isNeeded(now: number): boolean {
    return this.verdict?.needed ?? (!!this.verdict || now > this.#answerDueAt);
  }

  /** Whether the viewer has lately come to a full origin, so that its player must add no downloads of its own. */
  isNewcomer(now: number): boolean {
    return now < this.#newcomerUntil;
  }
}

function outsideOf({ hasSession, obstacle, consent }: Visitor): string {
  if (hasSession) return "";
  return obstacle ?? (consent === "off" ? "no_consent" : "no_session");
}

/** The node prefers viewers that offer more, and counts on their upload. Most policies let no phone serve. */
function offeredBps({ consent, mobile, uploadBps }: Visitor): number {
  return consent === "share" && !mobile ? uploadBps : 0;
}
