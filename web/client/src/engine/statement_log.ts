/**
 * A track's statements in order of arrival. Each child has a position in it. A new child starts at
 * the end, and gets earlier descriptors from the ring.
 */
import { MAX_ENTRIES } from "../constants/core/log.js";
import type { SignedStatement } from "../media/statement.js";

export class StatementLog {
  readonly #entries: SignedStatement[] = [];
  #first = 0;

  push(statement: SignedStatement): void {
    if (this.#entries.length === MAX_ENTRIES) {
      this.#entries.shift();
      this.#first += 1;
    }
    this.#entries.push(statement);
  }

  /**
   * Returns the entry at a position and the position after it. If the entry was
   * dropped, returns the oldest one.
   */
  get(serial: number): { statement: SignedStatement; next: number } | undefined {
    const place = Math.max(serial, this.#first);
    const statement = this.#entries[place - this.#first];
    return statement && { statement, next: place + 1 };
  }

  /** The position after the last entry. */
  get end(): number {
    return this.#first + this.#entries.length;
  }
}
