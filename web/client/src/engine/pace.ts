/** Learns how fast a neighbour delivers the chunks that it owes. Times are in ms. */
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { UNTRIED } from "../constants/core/pace.js";

export class Pace {
  /** The smoothed time between two chunks. */
  interval = UNTRIED;
  /** Since when this peer has waited for the next chunk, if the neighbour owes one. */
  #since: number | undefined;
  /** How long this peer has waited in vain since the last chunk. */
  wasted = 0;
  /** When the last fragment arrived. */
  dataAt = 0;

  /** Records a fragment. The wait for a parent's first one shows the depth of the tree, not its pace. */
  onData(isParent: boolean, now: number): void {
    const since = this.#since ?? 0;
    if (isParent && since > this.dataAt) this.#since = Math.max(since, now - this.interval / 2);
    this.dataAt = now;
  }

  onChunk(now: number): void {
    this.wasted = 0;
    if (this.#since !== undefined) this.#add(now - this.#since);
    this.#since = now;
  }

  get isOwing(): boolean {
    return this.#since !== undefined;
  }

  /** Records whether the neighbour owes chunks. */
  setOwing(owes: boolean, now: number): void {
    const since = this.#since ?? now;
    if (!owes) this.wasted += Math.max(0, now - since - this.interval);
    this.#since = owes ? since : undefined;
  }

  /** Lets a bad estimate of an idle neighbour fade, so that it is tried again. */
  forgive(): void {
    this.wasted /= 2;
    if (this.#since === undefined && this.interval > UNTRIED) this.#add(UNTRIED);
  }

  /** Returns how long this peer has waited without any data. */
  silence(now: number): number {
    return now - Math.max(this.#since ?? now, this.dataAt);
  }

  #add(sample: number): void {
    this.interval = (this.interval * 3 + Math.min(sample, SILENT_AFTER)) / 4;
  }
}
