/**
 * Decides whether the tree is of use: while the player takes its segments from it, and for a few seconds more.
 * Pure; times are in ms. `peer/proxy/src/membership/participation.rs` has the same rules, and their diagram.
 */
import {
  ASSUMED_SEGMENT,
  FIRST_LATE_PAUSE,
  FIRST_USELESS_PAUSE,
  LATE_TRIAL,
  LATE_WINDOW,
  LINGER,
  MAX_LATE_PAUSE,
  MAX_USELESS_PAUSE,
  TIMEOUT_MARGIN,
  TIMEOUT_SEGMENTS,
} from "../constants/proxy/membership/participation.js";

/**
 * A page is too busy if it waits for a whole segment with this lag, or for half of one with twice as much. Only a page
 * needs this rule, because its viewer shares a thread with the player.
 */
const BUSY_LAG = 30;
/** How long it then plays without the tree at least. That doubles if its next try lasts less long. */
const BUSY_PAUSE = 20_000;

/** Why the tree is of no use. */
export type Unused = "idle" | "useless" | "late" | "busy";

/** Returns how long a player may take nothing. */
export const timeoutOf = (segmentMs: number): number =>
  segmentMs * TIMEOUT_SEGMENTS + TIMEOUT_MARGIN;

export class Participation {
  /** Undefined while the viewer takes part. */
  unused: Unused | undefined;
  segmentMs = ASSUMED_SEGMENT;
  /** When the player last requested a segment of any stream, and one with the names of the channel's. */
  requestedAt = -Infinity;
  matchedAt = -Infinity;
  /** Whether the player has ever taken a segment of this stream. */
  hasTaken = false;
  #takenAt = 0;
  /** How many segments with the channel's names the player has requested since. */
  #missed = 0;
  #polledAt = Infinity;
  #lingersUntil = 0;
  #retryAt = 0;
  #uselessPause = FIRST_USELESS_PAUSE;
  #latePause = FIRST_LATE_PAUSE;
  #busyPause = 0;
  /** The lengths of the latest segments. Those that came in time are negative. */
  #lateBytes: number[] = [];

  /** Ends a pause and gives the player new time, because the viewer has joined, or has another way to reach it. */
  begin(now: number): void {
    this.unused = undefined;
    this.#polledAt = now;
    this.#excused(now);
  }

  /** Forgets what the tree has done, because the page plays another stream. */
  beginStream(now: number): void {
    this.hasTaken = false;
    this.#lingersUntil = 0;
    this.#uselessPause = FIRST_USELESS_PAUSE;
    this.#latePause = FIRST_LATE_PAUSE;
    this.#lateBytes = [];
    this.begin(now);
  }

  #excused(now: number): void {
    this.#takenAt = now;
    this.#missed = 0;
  }

  matched(now: number): void {
    this.matchedAt = now;
    if (this.unused === "idle") this.begin(now);
    this.#missed += 1;
  }

  /** Records that the player has got the signed bytes. */
  taken(now: number): void {
    this.hasTaken = true;
    this.#uselessPause = FIRST_USELESS_PAUSE;
    this.changed(now);
  }

  /** Gives the tree another chance after a discontinuity, which may be the end of an ad break. */
  changed(now: number): void {
    if (this.unused !== "late" && this.unused !== "busy") this.unused = undefined;
    this.#excused(now);
  }

  /** Records whether a segment that the tree has came in time. */
  timed(now: number, bytes: number, isLate: boolean): void {
    this.#lateBytes = [...this.#lateBytes, isLate ? bytes : -bytes].slice(-LATE_WINDOW);
    if (this.#lateBytes.reduce((sum, length) => sum + length) <= 0) {
      this.#latePause = FIRST_LATE_PAUSE;
    } else if (isLate && this.#lateBytes.length === LATE_WINDOW) {
      this.#lateBytes = this.#lateBytes.slice(LATE_TRIAL);
      this.#pause("late", now + this.#latePause);
      this.#latePause = Math.min(this.#latePause * 2, MAX_LATE_PAUSE);
    }
  }

  /**
   * Records how long a request has waited for the tree or the CDN, on a page whose timers are usually so late. Either alone does
   * no harm. Each viewer has its own `tolerance` from 1 to 2, so that they do not all leave and return at once.
   */
  waited(now: number, ms: number, lag: number, tolerance: number): void {
    if (this.unused || (lag * ms) / this.segmentMs <= BUSY_LAG * tolerance) return;
    const hasFailed = now < this.#retryAt + this.#busyPause;
    this.#busyPause = hasFailed ? Math.min(this.#busyPause * 2, MAX_LATE_PAUSE) : BUSY_PAUSE;
    this.#pause("busy", now + this.#busyPause * tolerance);
  }

  /** Keeps a viewer that receives no live stream, and whose buffer ends at this time, or ends that. */
  linger(playedAt = -Infinity): void {
    this.#lingersUntil = playedAt + LINGER;
  }

  lingers(now: number): boolean {
    return now < this.#lingersUntil;
  }

  /** Begins or ends a pause if that is due. Returns why the tree is of no use now. */
  poll(now: number, isInTree: boolean): Unused | undefined {
    const timeout = timeoutOf(this.segmentMs);
    // The time in which a laptop sleeps does not count.
    if (now - this.#polledAt > timeout) this.#takenAt = now;
    this.#polledAt = now;
    if (this.unused) {
      if (this.requestedAt >= this.#retryAt) this.begin(now);
    } else if (isInTree && !this.lingers(now) && now - this.#takenAt > timeout) {
      this.#timedOut(now);
    }
    return this.unused;
  }

  #timedOut(now: number): void {
    if (this.#missed < TIMEOUT_SEGMENTS) {
      this.#pause("idle", now + MAX_USELESS_PAUSE);
      return;
    }
    this.#pause("useless", now + this.#uselessPause);
    this.#uselessPause = Math.min(this.#uselessPause * 2, MAX_USELESS_PAUSE);
  }

  #pause(unused: Unused, until: number): void {
    this.unused = unused;
    this.#retryAt = until;
  }

  /** Whether a player that loads a stream would have made a request since this time. */
  isLongAgo(at: number, now: number): boolean {
    return now - at > this.segmentMs * 1.5 + 1_000;
  }

  /** Whether the player has taken nothing, although there was time for a segment. */
  hasFoundNothing(now: number): boolean {
    return !this.hasTaken && this.isLongAgo(this.#takenAt, now);
  }
}
