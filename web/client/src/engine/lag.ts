/** How late the engine's own timers are, as `peer/core/src/lag.rs` describes. Times are in ms. */
import { BUSY, LOADED, LONGEST, MEMORY, MOST_SLACK, STRAINED } from "../constants/core/lag.js";
import { Windowed } from "./windowed.js";

export class Lag {
  usual = 0;
  /** Whether timers are late because the tab is hidden, which says nothing about the processor. */
  isThrottled = false;
  readonly #worst = new Windowed(MEMORY, Math.max);
  #wokenAt: number | undefined;

  /** Records that a timer is so `late`. The engine's first event has none. */
  onTimer(late: number, now: number): void {
    const counted = this.isThrottled || this.#wokenAt === undefined ? 0 : late;
    const passed = Math.min(now - (this.#wokenAt ?? now), LONGEST);
    this.#wokenAt = now;
    this.usual += ((Math.min(counted, LONGEST) - this.usual) * passed) / MEMORY;
    this.#worst.note(Math.min(counted, LONGEST * 2), now);
  }

  /** The highest lag of the last seconds. The player waits as long, because it shares the engine's thread. */
  get worst(): number {
    return this.#worst.best ?? 0;
  }

  /** By how much a loaded processor may delay a message. */
  get slack(): number {
    return this.isLoaded ? Math.min(Math.floor(this.usual ** 2 * 2), MOST_SLACK) : 0;
  }

  get isLoaded(): boolean {
    return this.usual > LOADED;
  }

  get isStrained(): boolean {
    return this.usual > STRAINED;
  }

  get isBusy(): boolean {
    return this.usual > BUSY;
  }
}
