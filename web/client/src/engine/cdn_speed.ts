/**
 * Learns how fast the CDN delivers. It does the same as `peer/core/src/cdn_speed.rs`, which explains
 * the method. Times are in ms.
 */
import { MEMORY } from "../constants/core/cdn_speed.js";
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { REPLANNING } from "../constants/core/timing.js";
import type { Descriptor } from "../media/statement.js";

export class CdnSpeed {
  /** The time from a request to the head of its answer. */
  latency = 0;
  #bytes = 0;
  #time = 0;
  #measuredAt = 0;

  /** Records the head of an answer that took so long. `isAlone` if no other answer is arriving. */
  onHead(waited: number, isAlone: boolean, now: number): void {
    this.latency = Math.max(Math.min(waited, SILENT_AFTER), this.latency / 2);
    // An old rate counts only until the first bytes show a new one.
    if (now >= this.#measuredAt + REPLANNING)
      [this.#bytes, this.#time] = [Math.floor(this.#bytes / 32), this.#time / 32];
    if (isAlone) this.#measuredAt = now;
  }

  /** Records media that arrived during an answer. */
  onBytes(length: number, now: number): void {
    const pause = now - this.#measuredAt;
    this.#measuredAt = now;
    if (pause < SILENT_AFTER) this.onTransfer(length, pause);
  }

  /** Records bytes that took so long. */
  onTransfer(length: number, time: number): void {
    const total = this.#time + time;
    this.#bytes = Math.floor(((this.#bytes + length) * MEMORY) / Math.max(total, MEMORY));
    this.#time = Math.min(total, MEMORY);
  }

  /** The measured rate in bit/s. */
  get bps(): number {
    return this.#time > 0 ? (this.#bytes * 8_000) / this.#time : Infinity;
  }

  /** The same for the orchestrator; 0 unless it was just measured, and for long enough. */
  currentBps(now: number): number {
    const counts = this.#time >= MEMORY / 5 || (this.#time > 0 && this.#bytes >= 1 << 18);
    return counts && now < this.#measuredAt + SILENT_AFTER ? Math.floor(this.bps) : 0;
  }

  /**
   * Returns how long a whole object takes after the head, with a quarter to spare. Only a current
   * measurement shows that the CDN is slower than the stream.
   */
  transferTime({ length, durationMs }: Descriptor, now: number): number {
    const time = this.#bytes > 0 ? (length * this.#time * 1.25) / this.#bytes : durationMs / 2;
    return this.currentBps(now) > 0 ? time : Math.min(time, durationMs);
  }
}
