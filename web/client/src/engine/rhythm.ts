/**
 * Learns when the next statement about a track is due, as `peer/core/src/rhythm.rs` describes. If a
 * CDN caches the playlist for long, several statements arrive together after a long pause.
 */
import { LIMITS } from "../constants/core/rhythm.js";

export class Rhythm {
  #newest: { readonly at: number; readonly duration: number } | undefined;
  /** The last two pauses between groups of descriptors. */
  #pauses: readonly [number, number] = [0, 0];

  /** Records the descriptor of a newer segment. */
  note(duration: number, now: number): void {
    const pause = this.#newest ? now - this.#newest.at : -1;
    if (pause >= (duration * 3) / 4) this.#pauses = [pause, this.#pauses[0]];
    this.#newest = { at: now, duration };
  }

  /** When the next descriptor is due; undefined before the first one. */
  get due(): number | undefined {
    if (!this.#newest) return undefined;
    const { at, duration } = this.#newest;
    const usual = Math.min(...this.#pauses, LIMITS[1]);
    return at + Math.max(LIMITS[0], usual > duration * 1.5 ? usual : duration);
  }
}
