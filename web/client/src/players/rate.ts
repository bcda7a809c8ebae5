/**
 * Estimates the viewer's bandwidth, and decides whether the tree may use it. Pure; times are in ms.
 *
 * A player chooses its rendition by how long its requests take, so answers from memory are paced at
 * this estimate. Only downloads from the CDN set it: peers send at their own rate, and a data channel
 * delivers in bursts after a loss. A small probe now and then shows whether it is time for a download.
 *
 * A connection that barely carries its rendition has no room for WebRTC's overhead and for repairs.
 * The viewer then receives nothing, and the player measures the CDN as it would without Espalier.
 */

/** The bandwidth that a rendition needs in a tree, as a multiple of its bitrate. */
const HEADROOM = 1.5;
/** How long a player's own estimate needs to follow a change. */
const SETTLING_MS = 30_000;
/** Smaller transfers, in bytes, are too short to measure. */
const LEAST_BYTES = 24_000;
/** Data that arrives while the page is busy seems faster than it was. */
const LEAST_MS = 20;
/** How often to probe, and how much playing time of the next better rendition a probe takes. */
const PROBE = { everyMs: 8_000, ms: 200 };

/** The bitrates of a rendition and of its neighbours, in bit/s. */
export interface Rung {
  readonly own: number;
  readonly lower?: number | undefined;
  readonly better?: number | undefined;
}

export class Rate {
  /** The estimate in bit/s, or 0 if there is none. */
  bps = 0;
  #lastDownload = 0;
  /** Whether a probe was much faster than the estimate, so that the player should download a segment. */
  isOutdated = false;
  /** The longest that the player has lately waited for a signed segment. */
  usualWaitMs = 2_000;
  #fellAt = -Infinity;
  #roseAt = -Infinity;
  #probedAt = 0;

  /** Records a download of the player. A single slow one may be the CDN's fault. */
  downloaded(bytes: number, ms: number, now: number): void {
    const bps = bpsOf(bytes, ms);
    this.atLeast(bytes, ms, now);
    [this.bps, this.#lastDownload, this.#probedAt] = [Math.max(bps, this.#lastDownload), bps, now];
  }

  /** Records a download that something other than the connection may have slowed down. */
  atLeast(bytes: number, ms: number, now: number): void {
    const bps = bpsOf(bytes, ms);
    if (bps > this.bps * HEADROOM && (bytes >= LEAST_BYTES || this.bps === 0))
      [this.bps, this.#roseAt] = [bps, now];
    this.isOutdated = false;
  }

  probed(bytes: number, ms: number): void {
    this.isOutdated = bpsOf(bytes, ms) > this.bps * HEADROOM;
  }

  waited(ms: number): void {
    this.usualWaitMs = Math.max(ms, this.usualWaitMs * 0.8);
  }

  /** Discards the estimate, because a segment is late or the player has switched down. */
  fell(now: number): void {
    [this.bps, this.#lastDownload, this.#fellAt] = [0, 0, now];
  }

  /** Whether the tree can deliver a rendition without changing what the player chooses. */
  hasRoom({ own, lower, better }: Rung, now: number): boolean {
    if (lower === undefined && better === undefined) return true;
    if (now < this.#fellAt + SETTLING_MS) return this.bps >= (better ?? own) * HEADROOM;
    // At the lowest rendition nothing can be lost, and sharing may relieve an office's connection.
    return lower === undefined || this.bps >= own * HEADROOM;
  }

  /** Whether the player is about to switch up, which any wait would delay. */
  isClimbing({ better = Infinity }: Rung, now: number): boolean {
    return now < this.#roseAt + SETTLING_MS && this.bps >= better * HEADROOM;
  }

  /** Returns how many bytes to fetch now, to see whether a better rendition has come within reach. */
  probe({ better = 0 }: Rung, now: number): number {
    if (this.bps >= better * HEADROOM || now < this.#probedAt + PROBE.everyMs) return 0;
    this.#probedAt = now;
    return Math.max(LEAST_BYTES, Math.round((better * PROBE.ms) / 8_000));
  }

  /** Returns how long the CDN would need for an object. */
  timeFor({ length, durationMs }: { length: number; durationMs: number }): number {
    return this.bps > 0 ? (length * 8_000) / this.bps : durationMs / 4;
  }
}

const bpsOf = (bytes: number, ms: number): number => (bytes * 8_000) / Math.max(ms, LEAST_MS);
