/**
 * Learns how fast the CDN delivers. It does the same as `peer/core/src/cdn_speed.rs`, which explains
 * the method. Times are in ms.
 */
import { isPlayed, type ObjectKey } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import { SILENT_AFTER } from "./liveness.js";

const MEMORY = 2_000;
const SLOW_FOR = 12_000;

export class CdnSpeed {
  /** The time from a request to the head of its answer. */
  latency = 0;
  #bytes = 0;
  #time = 0;
  #measuredAt = 0;
  #bestBps = 0;
  /** Whether a segment has arrived early since the last measurement. */
  #hasRecovered = false;

  /** Records the head of an answer that took so long. `isAlone` if no other answer is arriving. */
  onHead(waited: number, isAlone: boolean, now: number): void {
    this.latency = Math.max(Math.min(waited, SILENT_AFTER), this.latency / 2);
    // An old rate counts only until the first bytes show a new one.
    if (now >= this.#measuredAt + SLOW_FOR)
      [this.#bytes, this.#time] = [Math.floor(this.#bytes / 32), this.#time / 32];
    if (isAlone) this.#measuredAt = now;
  }

  /** Records that the peer's own line works during an answer. A pause is then the CDN's, and counts. */
  onSignOfLife(now: number): void {
    if (now >= this.#measuredAt + SILENT_AFTER / 2) this.onBytes(0, now);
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
    this.#hasRecovered = false;
    if (this.#time > MEMORY / 20) this.#bestBps = Math.max(this.#bestBps, this.bps);
  }

  /** Records that the newest segment has arrived early. */
  onRecovery(): void {
    this.#hasRecovered = true;
  }

  /** The measured rate in bit/s. */
  get bps(): number {
    return this.#time > 0 ? (this.#bytes * 8_000) / this.#time : Infinity;
  }

  /** Whether the rate has fallen far, but for no longer than that of Wi-Fi often does. */
  get hasOnlyDipped(): boolean {
    return this.#time < MEMORY * 0.75 && this.bps * 3 < this.#bestBps;
  }

  /**
   * Returns how long a whole object takes after the head, with a quarter to spare. A rate below that
   * of the stream is believed so many `times` as long as usual.
   */
  transferTime({ key, length, durationMs }: Descriptor, now: number, times = 1): number {
    const time = this.#bytes > 0 ? (length * this.#time * 1.25) / this.#bytes : durationMs / 2;
    return this.isBelieved(key, now, times) ? time : Math.min(time, durationMs);
  }

  /** Whether the CDN is slower than the stream, or has little to spare and was once twice as fast. */
  isCrowded(object: Descriptor, now: number, times: number): boolean {
    const most = object.durationMs * (this.bps * 2 < this.#bestBps ? 0.5 : 1.25);
    return this.isBelieved(object.key, now, times) && this.transferTime(object, now, times) > most;
  }

  /** Whether the measurement is long and recent enough to call the CDN slow. */
  isBelieved(key: ObjectKey, now: number, times: number): boolean {
    const isRecent = now < this.#measuredAt + SLOW_FOR * times;
    return isPlayed(key) && this.#time >= MEMORY / 5 && !this.#hasRecovered && isRecent;
  }
}
