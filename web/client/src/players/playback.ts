/** Measures what a viewer sees at a media element: the wait for the first frame, playing, stalls. */

const EVENTS = ["play", "playing", "waiting", "pause", "seeking", "seeked", "ended", "emptied"];
/** The `readyState` of a media element that can play on. */
const HAVE_FUTURE_DATA = 3;
/** Shorter waits are no stalls, in ms. Players cause them when they jump over small gaps. */
const LEAST_STALL_MS = 200;

type State = "idle" | "starting" | "playing" | "stalled";

export class Playback {
  watchedMs = 0;
  /** 0 until the first frame, and if the element already played when it was found. */
  firstFrameMs = 0;
  stalls = 0;
  stallMs = 0;
  /** Whether the viewer has asked to see something. */
  hasBegun = false;
  #element: HTMLMediaElement | undefined;
  #state: State = "idle";
  #since = performance.now();
  /** How long the current wait has lasted, in ms. */
  #waited = 0;
  #hasPlayed = false;

  /** Follows another element from now on, or none. */
  follow(element: HTMLMediaElement | undefined): void {
    if (element === this.#element) return;
    for (const name of EVENTS) {
      this.#element?.removeEventListener(name, this.update);
      element?.addEventListener(name, this.update);
    }
    this.#element = element;
    this.update();
  }

  /** Brings the figures up to date. */
  readonly update = (): void => {
    const now = performance.now();
    this.#count(now - this.#since);
    const state = this.#current;
    if (state === "playing" && !this.#hasPlayed) this.firstFrameMs = this.#waited;
    if (state !== this.#state) this.#waited = 0;
    this.#hasPlayed ||= state === "playing";
    this.hasBegun ||= state !== "idle";
    [this.#state, this.#since] = [state, now];
  };

  #count(ms: number): void {
    const before = this.#waited;
    this.#waited += ms;
    if (this.#state === "playing") this.watchedMs += ms;
    if (this.#state !== "stalled" || this.#waited < LEAST_STALL_MS) return;
    const isNew = before < LEAST_STALL_MS;
    this.stalls += Number(isNew);
    this.stallMs += isNew ? this.#waited : ms;
  }

  get #current(): State {
    if (!this.#element) return "idle";
    const { paused, ended, seeking, autoplay, readyState } = this.#element;
    const canPlay = readyState >= HAVE_FUTURE_DATA;
    if (!this.#hasPlayed && (paused ? autoplay && !canPlay : !canPlay)) return "starting";
    if (paused || ended || readyState === 0) return "idle";
    if (canPlay) return "playing";
    // The wait after a viewer's seek is no stall. A player's seek does not end one.
    return this.#state !== "stalled" && (seeking || this.#state === "idle") ? "idle" : "stalled";
  }
}
