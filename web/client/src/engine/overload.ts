/**
 * Notices that relaying is too much for a viewer's processor or uplink. It does the same as
 * `peer/core/src/overload.rs`, which explains the method. Times are in ms.
 */
import { PING_AFTER, PING_AGAIN_AFTER, SILENT_AFTER } from "../constants/core/liveness.js";
import { REPLANNING, SEPARATION } from "../constants/core/timing.js";

export class Overload {
  /** The sum of the timers' delays, less a third of the time that has passed. */
  #delays = 0;
  /** When the first and the last of the late answers in a row arrived. */
  #lateAnswers: number[] = [];
  childlessUntil = 0;
  aloneUntil = 0;
  /** Whether timers are late because the tab is hidden, which says nothing about the processor. */
  isThrottled = false;

  get isBusy(): boolean {
    return this.#delays > SILENT_AFTER;
  }

  /** Records a tick that is so `late`, after so much time has `passed` since the last one. */
  onTick(late: number, passed: number, now: number): void {
    const counted = this.isThrottled ? 0 : Math.min(late, PING_AFTER);
    const sum = this.#delays + counted - (passed - late + counted) / 3;
    this.#delays = Math.min(Math.max(0, sum), SILENT_AFTER * 2);
    if (this.isBusy) this.childlessUntil = Math.max(this.childlessUntil, now + SEPARATION);
  }

  /** Records how long a neighbour took to answer a ping. A silence is an outage, and ends the row. */
  onAnswer(waited: number, now: number): void {
    const isLate = waited >= PING_AGAIN_AFTER && waited < SILENT_AFTER;
    this.#lateAnswers = isLate ? [this.#lateAnswers[0] ?? now, now] : [];
  }

  /** Records that the player is about to stall. */
  onLowBuffer(uplinkIsExhausted: boolean, now: number): void {
    const [first = 0, last = 0] = this.#lateAnswers;
    if (this.isBusy || uplinkIsExhausted || last >= first + SILENT_AFTER) {
      this.#lateAnswers = [];
      this.aloneUntil = now + (now < this.childlessUntil ? SEPARATION : REPLANNING);
      this.childlessUntil = now + SEPARATION * 2;
    }
  }
}
