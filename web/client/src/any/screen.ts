/** Finds the element on which the page plays a live stream, or a recording of the channel. */
import { ElementChoice } from "../membership/element_choice.js";
import { REACH_MS } from "../players/time_shift.js";
import { searchDetached } from "./detached.js";

/** How often to search for another element while one is known, in ms. */
const SEARCH_MS = 3_000;
export const MANIFEST = /\.(m3u8|mpd)($|[?#])/i;

/** A seekable range that ends further ahead does not end at live, in seconds. */
export const FARTHEST = 86_400;

export const endOf = (ranges: TimeRanges | undefined): number =>
  ranges?.length ? ranges.end(ranges.length - 1) : 0;

/** Counters that Chromium's media elements have. */
interface Decoding {
  readonly webkitVideoDecodedByteCount?: number;
  readonly webkitAudioDecodedByteCount?: number;
}

export class Screen {
  /** Whether the browser's own player plays a stream. Its requests cannot be answered. */
  isNative = false;
  /** Whether something has played for a while, and no live stream. */
  playsOnlyRecordings = false;
  private element: HTMLMediaElement | undefined;
  /** An element that plays, and may yet turn out to be live. */
  private candidate: HTMLMediaElement | undefined;
  /** Elements that play, and may be outside the document. */
  private readonly detached = new Set<HTMLMediaElement>();
  private endSearch: (() => void) | undefined;
  private source = "";
  readonly choice = new ElementChoice();
  /** Since when the stream plays. */
  since = 0;
  private searchedAt = 0;
  private decoded = 0;
  private lastDecoded = 0;

  /** Brings {@link live} up to date. Called regularly. */
  look(loadsMedia = false): void {
    for (const one of this.detached) if (!plays(one)) this.detached.delete(one);
    const now = performance.now();
    // In picture-in-picture, a video plays on after the page has removed it.
    const isShown = this.element && (this.element.isConnected || plays(this.element));
    if (!isShown || this.element?.currentSrc !== this.source) this.element = undefined;
    if (!this.element || now - this.searchedAt > SEARCH_MS) this.search(now);
    // A paused element may have been replaced by another station's.
    const isMissing = loadsMedia && !(this.element && plays(this.element));
    if (!isMissing) this.endSearch?.();
    this.endSearch = isMissing ? (this.endSearch ?? searchDetached(this.detached)) : undefined;
  }

  /** Selects the element anew. If none plays, one that is paused stays. */
  private search(now: number): void {
    this.searchedAt = now;
    const playing = [this.element, (document as Partial<Document>).pictureInPictureElement]
      .filter((one) => one instanceof HTMLMediaElement)
      .concat(elementsIn(document), ...this.detached)
      .filter(plays);
    this.isNative = playing.some(({ currentSrc }) => MANIFEST.test(currentSrc));
    const byScript = playing.filter(
      ({ src, currentSrc, srcObject }) =>
        /^blob:/.test(currentSrc || src) || (srcObject && !(srcObject instanceof MediaStream)),
    );
    [this.candidate] = byScript;
    const element = this.choice.choose(byScript) ?? this.element;
    this.playsOnlyRecordings =
      !element &&
      byScript.some(({ played }) => played.length > 0 && played.end(0) - played.start(0) > 12);
    if (element !== this.element) this.since = now;
    [this.element, this.source] = [element, element?.currentSrc ?? ""];
  }

  /** The element on which a live stream plays. */
  get live(): HTMLMediaElement | undefined {
    return this.element;
  }

  /** The media bytes that the page's live streams have decoded; 0 if the browser does not tell. */
  get decodedBytes(): number {
    const counted: (HTMLMediaElement & Decoding) | undefined = this.live;
    const now =
      (counted?.webkitVideoDecodedByteCount ?? 0) + (counted?.webkitAudioDecodedByteCount ?? 0);
    // The counters begin again with each stream.
    if (counted) this.decoded += now - (now < this.lastDecoded ? 0 : this.lastDecoded);
    if (counted) this.lastDecoded = now;
    return this.decoded;
  }

  /** The source of what plays far from its end, and is not known to be live. */
  get recording(): string | undefined {
    return !this.element && this.left > REACH_MS ? this.candidate?.currentSrc : undefined;
  }

  /** How far the end of the buffer is behind that of the stream, in ms, or NaN. */
  get behind(): number {
    return this.left - this.buffer * (this.element?.playbackRate ?? 1);
  }

  /** How far the player is behind the end of the stream, in ms, or NaN. */
  get left(): number {
    const element = this.element ?? this.candidate;
    // Until it has a frame, a live player may not have moved to its start.
    if (!element || (element.readyState < 2 && element.played.length === 0)) return NaN;
    const left = endOf(element.seekable) - element.currentTime;
    return left < FARTHEST ? left * 1_000 : NaN;
  }

  /** How long the buffer lasts, in ms. */
  get buffer(): number {
    const element = this.element ?? this.candidate;
    if (!element) return 0;
    const { buffered, currentTime, playbackRate } = element;
    for (let index = 0; index < buffered.length; index++)
      if (buffered.start(index) <= currentTime && currentTime < buffered.end(index))
        return ((buffered.end(index) - currentTime) * 1_000) / (playbackRate || 1);
    return 0;
  }
}

/** Returns the address of the first playlist or MPD that the page has loaded. */
export const streamAddress = (): string | undefined =>
  performance.getEntriesByType("resource").find(({ name }) => MANIFEST.test(name))?.name;

const plays = ({ paused, ended, readyState }: HTMLMediaElement): boolean =>
  !paused && !ended && readyState > 0;

/** Returns the media elements, including those in web components. */
function elementsIn(root: Document | ShadowRoot): HTMLMediaElement[] {
  return [...root.querySelectorAll("*")].flatMap((element) => {
    if (element instanceof HTMLMediaElement) return element;
    return element.shadowRoot ? elementsIn(element.shadowRoot) : [];
  });
}
