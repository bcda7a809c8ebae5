// A video element that shows what the simulator's player has buffered. Its times are in seconds.

const HAVE_METADATA = 1;
const HAVE_CURRENT_DATA = 2;
const HAVE_ENOUGH_DATA = 4;

const rangeTo = (end) => ({ length: end === undefined ? 0 : 1, start: () => 0, end: () => end });

/** Returns a page's class. */
export const videoClassOf = (loop, document) =>
  class Video extends EventTarget {
    autoplay = true;
    currentSrc = `blob:${document.videos.length}`;
    /** Further players show previews. */
    clientWidth = document.videos.length === 0 ? 1_280 : 320;
    duration = NaN;
    ended = false;
    isConnected = true;
    playbackRate = 1;
    seekable = rangeTo(undefined);
    seeking = false;
    #playback = { bufferedUntil: null, dryAtMs: null, pausedUntilMs: 0 };

    constructor() {
      super();
      document.videos.push(this);
    }

    /** Takes the end of the player's playlist. */
    list({ edge, isLive }) {
      this.duration = isLive ? Infinity : edge;
      this.seekable = rangeTo(edge);
    }

    /** Takes the player's state, and sends the events that follow from it. */
    show(playback) {
      const before = this.#playback;
      const couldPlay = this.readyState === HAVE_ENOUGH_DATA;
      this.#playback = playback;
      if (playback.pausedUntilMs > before.pausedUntilMs) {
        this.#send("pause");
        const resume = () => ["play", "playing"].forEach((type) => this.#send(type));
        loop.setTimeout(resume, Math.ceil(playback.pausedUntilMs - loop.now));
      } else if (!couldPlay && this.readyState === HAVE_ENOUGH_DATA) this.#send("playing");
    }

    /** The document's listeners capture the events of its elements. */
    #send(type) {
      document.dispatchEvent(Object.defineProperty(new Event(type), "target", { value: this }));
      this.dispatchEvent(new Event(type));
    }

    get #hasPlayed() {
      return this.#playback.dryAtMs !== null;
    }

    get #buffer() {
      const { dryAtMs, pausedUntilMs } = this.#playback;
      return Math.max(0, dryAtMs - Math.max(loop.now, pausedUntilMs)) / 1_000;
    }

    get currentTime() {
      return this.#hasPlayed ? this.#playback.bufferedUntil - this.#buffer : 0;
    }

    set currentTime(_) {
      // The simulator's player does not skip.
    }

    get buffered() {
      return rangeTo(this.#hasPlayed ? this.#playback.bufferedUntil : undefined);
    }

    get played() {
      return rangeTo(this.#hasPlayed ? this.currentTime : undefined);
    }

    get paused() {
      return !this.#hasPlayed || loop.now < this.#playback.pausedUntilMs;
    }

    get readyState() {
      if (!this.#hasPlayed) return HAVE_METADATA;
      return this.#buffer > 0 ? HAVE_ENOUGH_DATA : HAVE_CURRENT_DATA;
    }
  };
