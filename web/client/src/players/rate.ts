/**
 * Estimates the viewer's bandwidth, and decides whether the tree may use it. Pure; times are in ms.
 *
 * A player chooses its rendition by how long its requests take, so answers from memory are paced at
 * this estimate. Only the player's own downloads of video set it: peers send at their own rate, and a data
 * channel delivers in bursts after a loss.
 */
import {
  FIRST_WAIT,
  HEADROOM_AMPLE,
  HEADROOM_BEST,
  HEADROOM_BETTER,
  HEADROOM_STARVED,
  JUMP,
  LEAST_TIME,
  PROBE_EVERY,
  SETTLING,
  WAIT_DECAY,
} from "../constants/proxy/rate.js";

/** The bitrates of a rendition and of its neighbours, in bit/s. */
export interface Rung {
  readonly own: number;
  readonly lower?: number | undefined;
  readonly better?: number | undefined;
}

export class Rate {
  /** The estimate in bit/s, or 0 if there is none. */
  bps = 0;
  /** The longest that the player has lately waited for the next chunk of a signed segment. */
  usualWaitMs = FIRST_WAIT;
  #earlierWaitMs = this.usualWaitMs;
  #lastBps = 0;
  /** How many downloads in a row were about as fast as the one before. */
  #confirmed = 0;
  /** When the player's own estimate will have followed the last rise. */
  #settledAt = 0;
  #measuredAt: number | undefined;

  /** Records a download of the player. One that may have `waited` for the encoder cannot lower the estimate. */
  downloaded(bytes: number, ms: number, now: number, waited = false): void {
    const bps = (bytes * 8_000) / Math.max(ms, LEAST_TIME);
    const last = this.#lastBps;
    const hasJumped = bps > last * JUMP;
    if (hasJumped) this.#settledAt = now + SETTLING;
    this.#confirmed = !waited && (hasJumped || bps < last / JUMP) ? 0 : this.#confirmed + 1;
    if (waited) this.bps = Math.max(bps, this.bps);
    else this.bps = hasJumped ? bps : 2 / (1 / bps + 1 / last);
    this.#lastBps = bps;
    this.#measuredAt = now;
  }

  /** Records the longest wait for a chunk of one segment. */
  waited(ms: number): void {
    this.#earlierWaitMs = this.usualWaitMs;
    this.usualWaitMs = Math.max(ms, this.usualWaitMs * WAIT_DECAY);
  }

  /** Discards the estimate, because a download is late or the player has switched down. */
  fell(): void {
    this.bps = this.#lastBps = 0;
    // The connection caused the last wait, so it says nothing about the peers.
    this.usualWaitMs = Math.min(this.usualWaitMs, this.#earlierWaitMs);
  }

  /** Whether the tree can deliver a rendition without lowering what the player chooses. */
  hasRoom({ own, lower, better }: Rung): boolean {
    if (!better) return !lower || this.bps >= own * HEADROOM_BEST;
    const isStarved = !lower && this.bps > 0 && this.bps < own * HEADROOM_STARVED;
    // Small segments pass a shaper in a burst, and a player that is still settling soon leaves the rendition.
    const isSettled = (this.#measuredAt ?? 0) >= this.#settledAt;
    return isStarved || this.bps >= better * (isSettled ? HEADROOM_BETTER : HEADROOM_AMPLE);
  }

  /** Whether the player is about to switch up, which any wait would delay. */
  isClimbing({ better = Infinity }: Rung, now: number): boolean {
    return now < this.#settledAt && this.bps >= better * HEADROOM_BETTER;
  }

  /** Whether to leave an object to the CDN, to see whether a better rendition has come within reach. */
  needsProbe({ better = 0 }: Rung, durationMs: number, now: number): boolean {
    this.#measuredAt ??= now;
    // A new estimate may come from one lost packet or one burst.
    const every = Math.min(2 ** this.#confirmed, PROBE_EVERY);
    return this.bps < better * HEADROOM_AMPLE && now > this.#measuredAt + durationMs * every;
  }

  /** Returns how long the CDN would need for an object. */
  timeFor({ length, durationMs }: { length: number; durationMs: number }): number {
    return this.bps > 0 ? (length * 8_000) / this.bps : durationMs / 4;
  }
}
