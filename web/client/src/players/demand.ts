/** Follows the tracks that the player requests: one of each kind at a time. Pure; times are in ms. */
import { UNUSED_SEGMENTS } from "../constants/proxy/demand.js";
import type { MasterTrack } from "../media/statement.js";

export class Demand {
  readonly #current = new Map<MasterTrack["kind"], MasterTrack>();
  readonly #requestedAt = new Map<string, number>();

  /** Records a request. Returns whether the player has switched down. */
  requested(track: MasterTrack, segmentMs: number, now: number): boolean {
    const age = ({ name }: MasterTrack): number => now - (this.#requestedAt.get(name) ?? -Infinity);
    const current = this.#current.get(track.kind) ?? track;
    const isLower = track.bandwidthBps < current.bandwidthBps;
    // If two players alternate, as with a preview, the better rendition stays.
    const stays = isLower && age(current) < age(track) && age(track) < segmentMs * 1.5;
    this.#requestedAt.set(track.name, now);
    if (!stays) this.#current.set(track.kind, track);
    for (const other of this.tracks)
      if (other.kind !== "variant" && age(other) > segmentMs * UNUSED_SEGMENTS)
        this.#current.delete(other.kind);
    return isLower && !stays;
  }

  get tracks(): MasterTrack[] {
    return [...this.#current.values()];
  }
}
