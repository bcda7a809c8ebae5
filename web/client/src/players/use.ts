/**
 * The viewer receives the stream while its player takes the segments from it, and for a few seconds
 * more. The script and the adapter for hls.js both decide by this. Pure; times are in ms.
 */

/** How long the player may take nothing: so many segments, and this time. */
const PATIENCE = { segments: 3, ms: 4_000 };
/** The time until the next try. It is short if the player has taken something before. */
const TRY_AGAIN_MS = { long: 300_000, short: 60_000 };
/** How many of the latest segments show whether the tree is too late for the player. */
const JUDGED = 20;
/**
 * Lateness often passes, as when a player refills its buffer after the encoder's restart. So the viewer soon tries
 * again, for so many segments. The pause doubles with each try that fails.
 */
const LATE_TRY = { firstPauseMs: 15_000, segments: 5 };
/** How long a viewer that receives no live stream stays for those behind it, after its buffer has played. */
const LINGER_MS = 60_000;

export class Use {
  /** The duration of a segment. */
  segmentMs = 6_000;
  /** When the page last requested a segment of any stream, and one with the names of the channel's. */
  askedAt = -Infinity;
  matchedAt = -Infinity;
  /** Whether the player has ever taken a segment of this stream. */
  hasTaken = false;
  private takenAt = 0;
  private lingersUntil = 0;
  private checkedAt = Infinity;
  /** How many segments with the channel's names it has requested since. */
  private missed = 0;
  /** When the viewer left, the time until its next try, and whether a request brings it back sooner. */
  private left: { at: number; pause: number; mayReturn: boolean } | undefined;
  private latest: number[] = [];
  private latePause = LATE_TRY.firstPauseMs;
  /** Whether the viewer left because it received most bytes twice. */
  isTooLate = false;

  /** Gives the player new time, because the viewer has joined, or has another way to reach it. */
  begin(now: number): void {
    [this.takenAt, this.missed, this.left, this.isTooLate] = [now, 0, undefined, false];
    this.checkedAt = now;
  }

  taken(now: number): void {
    [this.takenAt, this.missed, this.hasTaken] = [now, 0, true];
  }

  /** Keeps the viewer, whose buffer ends at this time, or ends that. */
  linger(playedAt = -Infinity): void {
    this.lingersUntil = playedAt + LINGER_MS;
  }

  lingers(now: number): boolean {
    return now < this.lingersUntil;
  }

  matched(now: number): void {
    this.matchedAt = now;
    this.missed += 1;
  }

  /** Brings the next try forward, because an advertisement may have ended. */
  changed(): void {
    if (this.left) this.left.pause = Math.min(this.left.pause, TRY_AGAIN_MS.short);
  }

  /** Records whether a segment that the tree has came in time. */
  timed(now: number, bytes: number, isLate: boolean): void {
    this.latest = [...this.latest, isLate ? bytes : -bytes].slice(-JUDGED);
    if (this.latest.reduce((sum, one) => sum + one) <= 0) this.latePause = LATE_TRY.firstPauseMs;
    else if (isLate && this.latest.length === JUDGED) {
      [this.latest, this.isTooLate] = [this.latest.slice(LATE_TRY.segments), true];
      this.left = { at: now, pause: this.latePause, mayReturn: false };
      this.latePause = Math.min(this.latePause * 2, TRY_AGAIN_MS.long);
    }
  }

  /** Whether a player that loads a stream would have made a request since this time. */
  isLongAgo(at: number, now: number): boolean {
    return now - at > this.segmentMs * 1.5 + 1_000;
  }

  /** Whether the player has taken nothing, although there was time for a segment. */
  hasFoundNothing(now: number): boolean {
    return !this.hasTaken && this.isLongAgo(this.takenAt, now);
  }

  /** Whether the player's requests do not pass the page's wrappers or the worker. */
  isUnseen(now: number): boolean {
    return this.hasFoundNothing(now) && !this.lingers(now) && this.isLongAgo(this.askedAt, now);
  }

  /**
   * Returns whether the stream is needed. After a pause or another programme, it is needed again with the
   * first request for it. If the tree had other bytes under the same names, only another try can tell.
   */
  isNeeded(now: number, isInTree: boolean): boolean {
    const patience = this.segmentMs * PATIENCE.segments + PATIENCE.ms;
    // The time in which a laptop sleeps does not count.
    if (now - this.checkedAt > patience) this.takenAt = now;
    this.checkedAt = now;
    if (isInTree && !this.lingers(now) && now - this.takenAt > patience)
      this.left ??= {
        at: now,
        pause: this.hasTaken ? TRY_AGAIN_MS.short : TRY_AGAIN_MS.long,
        mayReturn: this.missed < PATIENCE.segments,
      };
    if (!this.left) return true;
    const { at, pause, mayReturn } = this.left;
    if (!(mayReturn && this.matchedAt > at) && this.askedAt < at + pause) return false;
    this.begin(now);
    return true;
  }
}
