/** The shell of a player's {@link Presence}. It follows what hls.js loads, and on which element it plays. */
import { Presence, type Idleness } from "@espalier/client/internal";
import type Hls from "hls.js";
import type { Events, HlsListeners } from "hls.js";
import { hasEnough, idlenessOf, isAhead } from "./control/idleness.js";
import { timeUntil } from "./loaders.js";
import { knows } from "./outsiders.js";

/** How often to check whether the player is still needed, in ms. */
const POLL_MS = 1_000;

export class WatchedPlayer {
  readonly #presence = new Presence();
  /** Why the player does not need the tree, or undefined if it does. */
  absence = this.#presence.absence;
  /** Whether the player shows the channel, and not something that the page has loaded since. */
  isOurs = true;
  isDestroyed = false;
  /** The URL of the channel, once hls.js has loaded it. */
  source: string | undefined;
  media: HTMLMediaElement | undefined;
  /** Whether the player has had enough in its buffer, or the origin is full. */
  private isBuffered = false;
  /** Whether hls.js could not load the master playlist. */
  #hasFailed = false;
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(
    private readonly hls: Hls,
    /** Whether this viewer serves others. */
    private readonly serves: () => boolean,
    /** Called when the player has begun or ceased to need the tree, or was destroyed. */
    private readonly changed: () => void,
    /** Called when the player may show something else, or on another element. */
    private readonly shows: () => void = () => undefined,
  ) {
    const { Events } = classOf(hls);
    hls.on(Events.MANIFEST_LOADING, (_, { url }) => {
      this.#loads(address(url));
    });
    hls.on(Events.ERROR, (_, { fatal }) => {
      this.#hasFailed ||= fatal;
    });
    // The node may have answered before the element was attached.
    hls.on(Events.FRAG_LOADING, this.#poll);
    hls.on(Events.FRAG_LOADED, (_, { frag: { start, duration, stats }, part }) => {
      const load = (stats.loading.end - stats.loading.start) / (duration * 1_000);
      if (!part && isAhead(timeUntil(start + duration, hls.media), load)) this.join();
    });
    hls.on(Events.FRAG_BUFFERED, this.#buffered);
    hls.on(Events.MEDIA_ATTACHED, (_, { media }) => {
      this.#detached();
      this.media = media;
      knows(media);
      media.addEventListener("play", this.#poll);
      this.shows();
    });
    hls.on(Events.MEDIA_DETACHING, (_, data: { transferMedia?: unknown } | undefined) => {
      // An advertisement borrows the element.
      if (!data?.transferMedia && !hls.interstitialsManager?.playingAsset) this.#detached();
    });
    hls.on(Events.DESTROYING, () => {
      this.#detached();
      clearInterval(this.#timer);
      this.isDestroyed = true;
      this.absence = "hls.js was destroyed";
      this.changed();
    });
  }

  /** Records that the channel has another URL from now on. */
  readonly moves = (url: string): void => {
    this.source = address(url);
  };

  #loads(source: string): void {
    this.source ??= source;
    this.isOurs = source === this.source;
    if (!this.isOurs) this.isBuffered = false;
    this.#hasFailed = false;
    this.#timer ??= setInterval(this.#poll, POLL_MS);
    this.shows();
    this.#poll();
  }

  readonly #buffered: HlsListeners[Events.FRAG_BUFFERED] = (_, { frag }) => {
    if ((frag.type as string) !== "main" || typeof frag.sn !== "number") return;
    const { targetduration, edge = 0, endSN = 0 } = this.hls.levels[frag.level]?.details ?? {};
    this.#presence.bufferedSegment(performance.now(), targetduration && targetduration * 1_000);
    if (hasEnough(frag.sn >= endSN, edge - frag.start, this.media?.readyState)) this.join();
  };

  /** Lets the player join as soon as somebody watches. */
  join(): void {
    this.isBuffered = true;
    this.#poll();
  }

  #detached(): void {
    this.media?.removeEventListener("play", this.#poll);
    this.media = undefined;
    this.shows();
  }

  get idleness(): Idleness | undefined {
    const { hls } = this;
    const isLoading =
      hls.levels.length > 0
        ? hls.loadingEnabled && hls.bufferingEnabled
        : hls.config.autoStartLoad && !this.#hasFailed;
    return idlenessOf(this.isOurs, isLoading, this.media);
  }

  readonly #poll = (): void => {
    const { idleness, isBuffered } = this;
    const serves = !!idleness && this.serves();
    const wasAbsent = !!this.absence;
    this.absence = this.#presence.poll({ idleness, isBuffered, serves }, performance.now());
    if (wasAbsent !== !!this.absence) this.changed();
  };
}

/** Returns the class of a player, so that this package needs no copy of hls.js of its own. */
export const classOf = (hls: Hls): typeof Hls => hls.constructor as typeof Hls;

/** Returns the URL that identifies a stream, without the query, because tokens may change. */
function address(url: string): string {
  return url.split(/[?#]/)[0] ?? url;
}
