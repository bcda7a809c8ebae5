/**
 * A single timer that is also on time in a hidden tab. There, browsers limit a page's
 * own timers to one a second, but not those of a worker. If the page may not start a
 * worker, its own timer is used.
 */
const PROGRAM = `let timer;
onmessage = ({ data: { turn, ms } }) => {
  clearTimeout(timer);
  if (ms >= 0) timer = setTimeout(() => postMessage(turn), ms);
};`;

export class Clock {
  #timer: ReturnType<typeof setTimeout> | undefined;
  #worker: Worker | undefined;
  private turn = 0;
  #due: number | undefined;
  /** When the running timer fires. */
  #armed = Infinity;
  #refused = false;

  constructor(private readonly ring: () => void) {
    document.addEventListener("visibilitychange", this.#rearm);
  }

  /** Whether the browser delays this timer on purpose. */
  get isThrottled(): boolean {
    return this.#refused && document.hidden;
  }

  /** Sets the timer to fire once after so many milliseconds. This replaces the previous setting. */
  set(ms: number): void {
    this.#due = performance.now() + ms;
    // The time is set at each event, mostly to a later one. A timer that fires too early is set
    // again then, which is cheaper than to replace it at each event.
    if (this.#due < this.#armed) this.#arm(ms);
  }

  close(): void {
    document.removeEventListener("visibilitychange", this.#rearm);
    this.#due = undefined;
    this.turn += 1;
    clearTimeout(this.#timer);
    this.#worker?.terminate();
  }

  readonly #rearm = (): void => {
    if (this.#due !== undefined) this.#arm(Math.max(0, this.#due - performance.now()));
  };

  #arm(ms: number): void {
    this.turn += 1;
    this.#armed = performance.now() + ms;
    clearTimeout(this.#timer);
    const { turn } = this;
    const worker = document.hidden ? this.#started() : undefined;
    if (worker) {
      worker.postMessage({ turn, ms });
    } else {
      this.#timer = setTimeout(() => {
        this.#rang(turn);
      }, ms);
    }
  }

  #rang(turn: number): void {
    if (turn !== this.turn || this.#due === undefined) return;
    this.#armed = Infinity;
    const left = this.#due - performance.now();
    if (left >= 1) {
      this.#arm(left);
      return;
    }
    this.#due = undefined;
    this.ring();
  }

  #started(): Worker | undefined {
    if (this.#worker || this.#refused) return this.#worker;
    const uri = URL.createObjectURL(new Blob([PROGRAM], { type: "text/javascript" }));
    try {
      this.#worker = new Worker(uri);
      this.#worker.onmessage = ({ data }: MessageEvent<number>) => {
        this.#rang(data);
      };
      // The page's content security policy may forbid workers.
      this.#worker.onerror = () => {
        this.#worker = undefined;
        this.#refused = true;
        this.#rearm();
      };
    } catch {
      this.#refused = true;
    } finally {
      URL.revokeObjectURL(uri);
    }
    return this.#worker;
  }
}
