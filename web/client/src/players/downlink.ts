/**
 * Decides whether the viewer's connection is too narrow for it to receive from the tree. Pure; times are in ms.
 *
 * Where the connection limits the player's choice, any wait for a peer and WebRTC's overhead would lower it.
 * The viewer then receives nothing, and the player measures the CDN as without Espalier.
 *
 * ```text
 *   wide ── the estimate has no room, or a download is overdue ──► narrow
 *     ▲                                                              │
 *     └──────────────── a download shows room ───────────────────────┘
 * ```
 */
import { OVERDUE_DIVISOR, TWICE_DIVISOR } from "../constants/proxy/downlink.js";
import { SETTLING } from "../constants/proxy/rate.js";
import type { Descriptor } from "../media/statement.js";
import type { Rate, Rung } from "./rate.js";

/** What the player loads. */
export interface Load {
  readonly rung: Rung;
  /** Downloads of parts take as long as the encoder does, so they do not show the bandwidth. */
  readonly hasParts: boolean;
  /** Neither do downloads from a full origin. */
  readonly sparesCdn: boolean;
}

/** How far a player has got with a segment, and the bitrates of its own and its lowest rendition. */
export interface Progress {
  readonly loadedBytes: number;
  /** 0 if it is not known. */
  readonly totalBytes: number;
  readonly elapsedMs: number;
  readonly durationMs: number;
  readonly bufferMs: number;
  readonly ownBps: number;
  readonly lowestBps: number;
}

export class Downlink {
  isNarrow = false;
  /** When a download beside the tree is so late that the connection must be slow. */
  overdueAt = Infinity;
  /** When a download last showed that the connection limits the player. */
  #limitedAt = -Infinity;

  constructor(readonly rate: Rate) {}

  /** Records that the player begins to download a segment beside the tree. */
  watch({ own, lower }: Rung, durationMs: number, now: number): void {
    if (!lower) return;
    const ms = this.rate.timeFor({ length: (own * durationMs) / 8_000, durationMs });
    this.overdueAt = now + ms + durationMs / OVERDUE_DIVISOR;
  }

  /**
   * Decides anew after a download of the player. Resuming at another moment would bring the segment that it
   * is loading. `doubled` are the objects that would come twice, because the viewer is proving its bytes.
   */
  measured(load: Load, doubled: readonly Descriptor[], now: number): void {
    this.overdueAt = Infinity;
    if (this.#isLimited(load)) this.#limitedAt = now;
    // A player that climbs back after a narrow phase soon switches again.
    const climbsBack = now < this.#limitedAt + SETTLING && this.rate.isClimbing(load.rung, now);
    const fitsTwice = (object: Descriptor): boolean =>
      this.rate.timeFor(object) < object.durationMs / TWICE_DIVISOR;
    this.isNarrow = climbsBack || !doubled.every(fitsTwice);
    this.update(load, now);
  }

  /** Follows the time, and a change of the load. */
  update(load: Load, now: number): void {
    if (now >= this.overdueAt) {
      this.overdueAt = Infinity;
      this.rate.fell();
    }
    this.isNarrow = !load.sparesCdn && (this.isNarrow || this.#isLimited(load));
  }

  #isLimited({ rung, hasParts }: Load): boolean {
    return !hasParts && !this.rate.hasRoom(rung);
  }
}

/**
 * Returns the bandwidth that a player should assume if it should give a segment up for its lowest rendition. It
 * would notice a narrow connection late, because the request has first waited for the tree.
 */
export function abandonsAt(progress: Progress): number | undefined {
  const { loadedBytes, totalBytes, elapsedMs, durationMs, bufferMs, ownBps, lowestBps } = progress;
  const bps = (loadedBytes * 8_000) / elapsedMs;
  const missingBytes = (totalBytes || (ownBps * durationMs) / 8_000) - loadedBytes;
  const isSlow = elapsedMs > durationMs / OVERDUE_DIVISOR && bps < ownBps;
  const isUrgent = (missingBytes * 8_000) / bps > bufferMs / 2;
  const savesBytes = missingBytes >= (lowestBps * durationMs) / 8_000;
  return isSlow && isUrgent && savesBytes ? Math.max(bps, lowestBps) : undefined;
}
