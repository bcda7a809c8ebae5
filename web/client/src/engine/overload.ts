/**
 * Notices that relaying is too much for a viewer's processor or uplink. It does the same as
 * `peer/core/src/overload.rs`, which explains the method. Times are in ms.
 */
import { PING_AFTER, SILENT_AFTER } from "./liveness.js";
import { SEPARATION } from "./timing.js";

export class Overload {
  /** The sum of the timers' delays, less a third of the time that has passed. */
  private delays = 0;
  childlessUntil = 0;
  aloneUntil = 0;

  /** Records a tick that is so `late`, after so much time has `passed` since the last one. */
  onTick(late: number, passed: number, now: number): void {
    const counted = Math.min(late, PING_AFTER);
    const sum = this.delays + counted - (passed - late + counted) / 3;
    this.delays = Math.min(Math.max(0, sum), SILENT_AFTER * 2);
    if (this.delays > SILENT_AFTER)
      this.childlessUntil = Math.max(this.childlessUntil, now + SEPARATION);
  }

  /** Records that the player is about to stall. */
  onLowBuffer(uplinkIsExhausted: boolean, now: number): void {
    if (this.delays > SILENT_AFTER || uplinkIsExhausted)
      [this.childlessUntil, this.aloneUntil] = [now + SEPARATION * 2, now + SEPARATION];
  }
}
