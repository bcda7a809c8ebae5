/**
 * Estimates the viewer's bandwidth, and decides whether the tree may use it. Pure; times are in ms.
 *
 * A player chooses its rendition by how long its requests take, so answers from memory are paced at
 * this estimate. Only the player's own downloads set it: peers send at their own rate, and a data channel
 * delivers in bursts after a loss.
 *
 * Where the connection limits the player's choice, any wait for a peer and WebRTC's overhead would
 * lower it. The viewer then receives nothing, and the player measures the CDN as without Espalier.
 */

/**
 * The bandwidth that does not limit the player, as a multiple of the next `better` bitrate or of the
 * `best`. Below `starved` times the lowest, it can only gain from sharing, as in a crowded office. A player
 * that has `ample` times the next better bitrate, and does not switch up, has a limit of its own.
 */
const HEADROOM = { better: 2, best: 1.5, starved: 1.2, ample: 4 };
/** A download that is so much faster than the last one shows that the connection has changed. */
const JUMP = 2;
/** How long a player's own estimate needs to follow that. */
export const SETTLING_MS = 30_000;
/** Data that arrives while the page is busy seems faster than it was. */
const LEAST_MS = 20;
/** A viewer that shares on a limited connection takes one in so many objects from the CDN, at least. */
const PROBE_EVERY = 15;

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
  usualWaitMs = 2_000;
  #earlierWaitMs = this.usualWaitMs;
  #lastBps = 0;
  /** How many downloads in a row were about as fast as the one before. */
  #confirmed = 0;
  #roseAt = -Infinity;
  #measuredAt: number | undefined;

  /** Records a download of the player. One that may have `waited` for the encoder cannot lower the estimate. */
  downloaded(bytes: number, ms: number, now: number, waited = false): void {
    const [bps, last] = [(bytes * 8_000) / Math.max(ms, LEAST_MS), this.#lastBps];
    const hasJumped = bps > last * JUMP;
    if (hasJumped) this.#roseAt = now;
    this.#confirmed = !waited && (hasJumped || bps < last / JUMP) ? 0 : this.#confirmed + 1;
    if (waited) this.bps = Math.max(bps, this.bps);
    else this.bps = hasJumped ? bps : 2 / (1 / bps + 1 / last);
    [this.#lastBps, this.#measuredAt] = [bps, now];
  }

  waited(ms: number): void {
    this.#earlierWaitMs = this.usualWaitMs;
    this.usualWaitMs = Math.max(ms, this.usualWaitMs * 0.8);
  }

  /** Discards the estimate, because a download is late or the player has switched down. */
  fell(): void {
    this.bps = this.#lastBps = 0;
    // The connection caused the last wait, so it says nothing about the peers.
    this.usualWaitMs = Math.min(this.usualWaitMs, this.#earlierWaitMs);
  }

  /** Whether the tree can deliver a rendition without lowering what the player chooses. */
  hasRoom({ own, lower, better }: Rung): boolean {
    if (!better) return !lower || this.bps >= own * HEADROOM.best;
    const isStarved = !lower && this.bps > 0 && this.bps < own * HEADROOM.starved;
    // Small segments pass a shaper in a burst, and a player that is still settling soon leaves the rendition.
    const isSettled = (this.#measuredAt ?? 0) >= this.#roseAt + SETTLING_MS;
    return isStarved || this.bps >= better * HEADROOM[isSettled ? "better" : "ample"];
  }

  /** Whether the player is about to switch up, which any wait would delay. */
  isClimbing({ better = Infinity }: Rung, now: number): boolean {
    return now < this.#roseAt + SETTLING_MS && this.bps >= better * HEADROOM.better;
  }

  /** Whether to leave an object to the CDN, to see whether a better rendition has come within reach. */
  needsProbe({ better = 0 }: Rung, durationMs: number, now: number): boolean {
    this.#measuredAt ??= now;
    // A new estimate may come from one lost packet or one burst.
    const every = Math.min(2 ** this.#confirmed, PROBE_EVERY);
    return this.bps < better * HEADROOM.ample && now > this.#measuredAt + durationMs * every;
  }

  /** Returns how long the CDN would need for an object. */
  timeFor({ length, durationMs }: { length: number; durationMs: number }): number {
    return this.bps > 0 ? (length * 8_000) / this.bps : durationMs / 4;
  }
}
