/**
 * Measures how fast the uplink sends while it is the bottleneck, for nodes that learn upload rates.
 *
 * It is pure, and does the same as `peer/core/src/backlog.rs`, which explains the method.
 */
import { BEHIND } from "../constants/core/backlog.js";

/** The queue of one link at the last reading. */
export interface Reading {
  buffered: number;
  behind: boolean;
}

export const unread = (): Reading => ({ buffered: 0, behind: false });

/** Totals over all links. */
export class Backlog {
  /** The time in ms during which some link was behind, and the bytes that were sent meanwhile. */
  ms = 0;
  bytes = 0;
  #left = 0;
  #behind = 0;
  #last: { readonly at: number; readonly left: number } | undefined;

  /** Records how many bytes wait on a link. `added` of them were added since the last reading. */
  read(link: Reading, buffered: number, added: number, now: number): void {
    this.#left += Math.max(0, link.buffered + added - buffered);
    const wasBehind = this.#behind > 0;
    const behind = buffered > BEHIND;
    this.#behind += Number(behind) - Number(link.behind);
    Object.assign(link, { buffered, behind });
    this.#count(now, wasBehind && this.#behind > 0);
  }

  /** Removes a link that has ended. The bytes that still waited on it do not count as sent. */
  remove(link: Reading, now: number): void {
    this.#behind -= Number(link.behind);
    Object.assign(link, unread());
    this.#count(now, false);
  }

  #count(now: number, behind: boolean): void {
    if (this.#last && behind) {
      this.ms += now - this.#last.at;
      this.bytes += this.#left - this.#last.left;
    }
    this.#last = { at: now, left: this.#left };
  }
}
