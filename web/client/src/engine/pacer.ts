/** A token bucket that may go into debt. It limits uploads, CDN reads, and neighbours' messages. */

/** One byte in the bucket's unit, bit/s × ms. With whole milliseconds all sums are exact. */
const BYTE = 8_000;

export class TokenBucket {
  #rate: number;
  #burst: number;
  #updated: number;
  #level: number;

  constructor(rate: number, burst: number, updated: number) {
    this.#rate = rate;
    this.#burst = burst;
    this.#updated = updated;
    this.#level = burst * BYTE;
  }

  configure(rate: number, burst: number, now: number): void {
    this.#refill(now);
    this.#rate = rate;
    this.#burst = burst;
    this.#level = Math.min(this.#level, burst * BYTE);
  }

  get rateBps(): number {
    return this.#rate;
  }

  #refill(now: number): void {
    const gained = Math.max(0, now - this.#updated) * this.#rate;
    this.#level = Math.min(this.#level + gained, this.#burst * BYTE);
    this.#updated = Math.max(this.#updated, now);
  }

  isReady(now: number): boolean {
    this.#refill(now);
    return this.#level > 0;
  }

  take(bytes: number, now: number): void {
    this.#refill(now);
    this.#level -= bytes * BYTE;
  }

  tryTake(bytes: number, now: number): boolean {
    this.#refill(now);
    const enough = this.#level >= Math.min(bytes, this.#burst) * BYTE && this.#rate > 0;
    if (enough) this.#level -= bytes * BYTE;
    return enough;
  }

  /** Returns when {@link isReady} will be true, or undefined if never. */
  readyAt(): number | undefined {
    if (this.#level > 0) return this.#updated;
    return this.#rate === 0 ? undefined : this.#updated + (1 - this.#level) / this.#rate;
  }
}
