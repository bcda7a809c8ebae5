/** Observes the player's downloads of segments, which show when it has filled its buffer. */

/** Some requests fail without an entry in the browser's list. */
const MAX_RUNNING = 16;

export class Downloads {
  #running: string[] = [];
  #endedAt: number | undefined;

  constructor(removed: AbortSignal) {
    const observer = new PerformanceObserver((entries) => {
      for (const { name, startTime, duration } of entries.getEntries())
        this.#ended(name, startTime + duration);
    });
    observer.observe({ type: "resource" });
    removed.addEventListener("abort", () => {
      observer.disconnect();
    });
  }

  began(url: string): void {
    this.#running = [...this.#running.slice(1 - MAX_RUNNING), url];
  }

  #ended(url: string, at: number): void {
    const index = this.#running.indexOf(url);
    if (index < 0) return;
    this.#running.splice(index, 1);
    this.#endedAt = at;
  }

  /** Since when none is running. Undefined if the script does not see the player's requests. */
  get quietSince(): number | undefined {
    return this.#running.length === 0 ? this.#endedAt : undefined;
  }
}
