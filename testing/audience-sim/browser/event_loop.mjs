// A page's timers, and the work that it leaves to the browser's other threads.

/** The HTML standard delays timers that are nested more deeply by at least this many ms. */
const NESTED = { depth: 5, leastMs: 4 };

export class EventLoop {
  /** The simulator's time in ms. It stands still during a task. */
  now = 0;
  #timers = new Map();
  #works = new Map();
  #lastId = 0;
  #depth = 0;
  #emit;

  constructor(emit) {
    this.#emit = emit;
  }

  begin(now) {
    this.now = now;
    this.#depth = 0;
  }

  setTimeout = (callback, ms, ...values) => this.#arm(++this.#lastId, { callback, ms, values });

  setInterval = (callback, ms, ...values) =>
    this.#arm(++this.#lastId, { callback, ms, values, repeats: true });

  clear = (id) => {
    this.#timers.delete(id);
  };

  #arm(id, timer) {
    const leastMs = this.#depth > NESTED.depth ? NESTED.leastMs : 0;
    // Browsers convert the delay to a 32-bit integer.
    timer.due = this.now + Math.max(leastMs, timer.ms | 0);
    timer.depth = this.#depth + 1;
    this.#timers.set(id, timer);
    return id;
  }

  #earliest() {
    let earliest;
    for (const entry of this.#timers)
      if (!earliest || entry[1].due < earliest[1].due) earliest = entry;
    return earliest;
  }

  /** When the next timer is due. */
  get wake() {
    return this.#earliest()?.[1].due;
  }

  /** Runs the earliest timer, which the simulator has found to be due. */
  fire() {
    const [id, timer] = this.#earliest();
    this.#timers.delete(id);
    this.#depth = timer.depth;
    if (timer.repeats) this.#arm(id, timer);
    timer.callback(...timer.values);
  }

  /** Resolves in a task of its own, after the simulator has spent the time for this kind of work. */
  work(kind, length = 0) {
    const work = ++this.#lastId;
    this.#emit({ type: "work", work, kind, length });
    return new Promise((resolve) => this.#works.set(work, resolve));
  }

  finish(work) {
    this.#works.get(work)();
    this.#works.delete(work);
  }
}
