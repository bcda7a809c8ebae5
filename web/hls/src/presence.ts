/**
 * Decides when a player needs the tree: while hls.js loads the channel, and somebody watches it.
 *
 * A player begins at the CDN, unless that is full. It joins when it has something to play, and
 * leaves when it is
 * destroyed, loads something else or loses its media element. If it is paused, it leaves by the
 * script's rule, soon after its last segment, unless it serves others: browsers pause muted videos in
 * hidden tabs. It joins again as soon as it continues.
 */
import { REACH_MS, Participation } from "@espalier/client/internal";
import type Hls from "hls.js";
import type { Events, HlsListeners } from "hls.js";
import { knows } from "./outsiders.js";

/** How often to check whether the player is still needed, in ms. */
const LOOK_MS = 1_000;
/**
 * After this time, a player joins even if it has not loaded all that the playlist lists, in ms. The
 * tree may have what the CDN lacks.
 */
const START_MS = 5_000;
/** How long a player may have no media element, in ms. hls.js attaches it again after some errors. */
const DETACHED_MS = 3_000;
/** The `readyState` of a media element that can play on. */
const HAVE_FUTURE_DATA = 3;

export class Presence {
  /** Why the player does not need the tree, or undefined if it does. */
  absence: string | undefined = "hls.js has not played the stream yet";
  /** Whether the player shows the channel, and not something that the page has loaded since. */
  isOurs = true;
  isDestroyed = false;
  /** The URL of the channel, once hls.js has loaded it. */
  source: string | undefined;
  media: HTMLMediaElement | undefined;
  /** Whether the newest segment was in the buffer, or the origin is full. */
  private mayJoin = false;
  /** Whether hls.js could not load the master playlist. */
  private hasFailed = false;
  /** Since when somebody watches, and when somebody last did, in ms. */
  private since: number | undefined;
  private watched = -Infinity;
  private readonly participation = new Participation();
  private timer: ReturnType<typeof setInterval> | undefined;

  constructor(
    private readonly hls: Hls,
    /** Whether this viewer serves others. */
    private readonly serves: () => boolean,
    /** Called when the {@link absence} has changed. */
    private readonly changed: () => void,
    /** Called when the player may show something else, or on another element. */
    private readonly shows: () => void = () => undefined,
  ) {
    const { Events } = classOf(hls);
    hls.on(Events.MANIFEST_LOADING, (_, { url }) => {
      this.loads(address(url));
    });
    hls.on(Events.ERROR, (_, { fatal }) => {
      this.hasFailed ||= fatal;
    });
    // The node may have answered before the element was attached.
    hls.on(Events.FRAG_LOADING, this.look);
    hls.on(Events.FRAG_BUFFERED, this.buffered);
    hls.on(Events.MEDIA_ATTACHED, (_, { media }) => {
      this.detached();
      this.media = media;
      knows(media);
      media.addEventListener("play", this.look);
      this.shows();
    });
    hls.on(Events.MEDIA_DETACHING, (_, data: { transferMedia?: unknown } | undefined) => {
      // An advertisement borrows the element.
      if (!data?.transferMedia && !hls.interstitialsManager?.playingAsset) this.detached();
    });
    hls.on(Events.DESTROYING, () => {
      this.detached();
      clearInterval(this.timer);
      this.isDestroyed = true;
      this.become("hls.js was destroyed");
    });
  }

  /** Records that the channel has another URL from now on. */
  readonly moves = (url: string): void => {
    this.source = address(url);
  };

  private loads(source: string): void {
    this.source ??= source;
    this.isOurs = source === this.source;
    if (!this.isOurs) this.mayJoin = false;
    this.hasFailed = false;
    this.timer ??= setInterval(this.look, LOOK_MS);
    this.shows();
    this.look();
  }

  /**
   * Lets the player join once the newest segment is buffered. With a smaller buffer, playback would
   * stall if the network or the processor is busy.
   */
  private readonly buffered: HlsListeners[Events.FRAG_BUFFERED] = (_, { frag }) => {
    if ((frag.type as string) !== "main" || typeof frag.sn !== "number") return;
    const details = this.hls.levels[frag.level]?.details;
    if (details) this.participation.segmentMs = details.targetduration * 1_000;
    this.participation.taken(performance.now());
    // Far behind live, hls.js would load minutes from the CDN in the meantime.
    const isFar = (details?.edge ?? 0) - frag.start > REACH_MS / 1_000;
    const isReady = isFar
      ? (this.media?.readyState ?? 0) >= HAVE_FUTURE_DATA
      : frag.sn >= (details?.endSN ?? 0);
    if (isReady && !this.mayJoin) this.join();
  };

  /** Lets the player join as soon as somebody watches. */
  join(): void {
    this.mayJoin = true;
    this.look();
  }

  private detached(): void {
    this.media?.removeEventListener("play", this.look);
    this.media = undefined;
    this.shows();
  }

  get isWatched(): boolean {
    return this.idleness === undefined;
  }

  /** Why nobody watches now, or undefined if somebody does. */
  private get idleness(): string | undefined {
    const { hls, media } = this;
    if (!this.isOurs) return "hls.js has loaded another stream";
    if (!media) return "hls.js has no media element";
    const loads =
      hls.levels.length > 0
        ? hls.loadingEnabled && hls.bufferingEnabled
        : hls.config.autoStartLoad && !this.hasFailed;
    if (!loads) return "hls.js has stopped loading";
    const begins = media.autoplay && media.readyState < HAVE_FUTURE_DATA;
    return media.paused && !begins ? "playback is paused" : undefined;
  }

  private readonly look = (): void => {
    const now = performance.now();
    const { idleness } = this;
    if (idleness === undefined) {
      this.watched = now;
      this.participation.begin(now);
      this.since ??= now;
      if (this.mayJoin || now - this.since >= START_MS) this.become(undefined);
      return;
    }
    this.since = undefined;
    const stays = this.media
      ? !this.participation.poll(now, true) || this.serves()
      : now - this.watched < DETACHED_MS;
    if (this.absence === undefined && !(this.isOurs && stays)) this.become(idleness);
  };

  private become(absence: string | undefined): void {
    if (this.absence === absence) return;
    this.absence = absence;
    this.changed();
  }
}

/** Returns the class of a player, so that this package needs no copy of hls.js of its own. */
export const classOf = (hls: Hls): typeof Hls => hls.constructor as typeof Hls;

/** Returns the URL that identifies a stream, without the query, because tokens may change. */
function address(url: string): string {
  return url.split(/[?#]/)[0] ?? url;
}
