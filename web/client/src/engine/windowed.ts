/** Remembers the best of the values that were noted within one to two windows of time. */
export class Windowed {
  #since = 0;
  #current: number | undefined;
  #previous: number | undefined;

  constructor(
    private readonly length: number,
    private readonly better: (one: number, other: number) => number,
  ) {}

  note(value: number, now: number): void {
    if (now >= this.#since + this.length) {
      this.#previous = now < this.#since + this.length * 2 ? this.#current : undefined;
      this.#current = undefined;
      this.#since = now;
    }
    this.#current = this.#current === undefined ? value : this.better(this.#current, value);
  }

  get best(): number | undefined {
    const [current, previous] = [this.#current, this.#previous];
    if (current === undefined || previous === undefined) return current ?? previous;
    return this.better(current, previous);
  }
}
