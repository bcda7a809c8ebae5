/**
 * Notices that relaying is too much for a viewer's processor or uplink. It does the same as
 * `peer/core/src/overload.rs`, which explains the method. Times are in ms.
 */
import { PING_AGAIN_AFTER, SILENT_AFTER } from "../constants/core/liveness.js";
import { REPLANNING, SEPARATION } from "../constants/core/timing.js";
import { Lag } from "./lag.js";

export class Overload {
  readonly lag = new Lag();
  /** When the first and the last of the late answers in a row arrived. */
  #lateAnswers: number[] = [];
  childlessUntil = 0;
  aloneUntil = 0;

  /** Records that a timer is so `late`. */
  onTimer(late: number, now: number): void {
    this.lag.onTimer(late, now);
    if (this.lag.isBusy) this.childlessUntil = Math.max(this.childlessUntil, now + SEPARATION);
  }

  /** Records how long a neighbour took to answer a ping. A silence is an outage, and ends the row. */
  onAnswer(took: number, now: number): void {
    const waited = took - this.lag.slack * 4;
    const isLate = waited >= PING_AGAIN_AFTER && waited < SILENT_AFTER;
    this.#lateAnswers = isLate ? [this.#lateAnswers[0] ?? now, now] : [];
  }

  /** Records that the player is about to stall. */
  onLowBuffer(uplinkIsExhausted: boolean, now: number): void {
    const [first = 0, last = 0] = this.#lateAnswers;
    if (this.lag.isBusy || uplinkIsExhausted || last >= first + SILENT_AFTER) {
      this.#lateAnswers = [];
      this.aloneUntil = now + (now < this.childlessUntil ? SEPARATION : REPLANNING);
      this.childlessUntil = now + SEPARATION * 2;
    }
  }
}
