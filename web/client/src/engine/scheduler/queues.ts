/** The work that comes before the chunk that is being scheduled. */
export class Queues {
  /** The number of chunks that each source owes or is about to be asked for. */
  readonly #chunks = new Map<string, number>();
  /** How long the CDN would need for everything that is missing, including the current object. */
  transfer = 0;

  length(source: string): number {
    return this.#chunks.get(source) ?? 0;
  }

  /** Adds a chunk, and returns its place. */
  add(source: string): number {
    const length = this.length(source) + 1;
    this.#chunks.set(source, length);
    return length;
  }
}
