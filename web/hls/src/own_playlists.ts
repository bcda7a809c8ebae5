/**
 * The playlists that this viewer gets from its CDN, and the URLs at which it
 * reads the tree's objects.
 *
 * If these playlists list the tree's URLs, the player can use the tree's playlists. If they list
 * others, such as links that are signed for one viewer, the player keeps its own playlists, and the
 * relay engine reads from the CDN at the viewer's URLs.
 */
import { PARTS_INDEX, type Descriptor, type MasterTrack, type ObjectKey } from "@espalier/client";
import { epochOf, type PlayerList } from "./epochs.js";
import { withPast } from "./low_latency.js";
import type { Candidate, Listed, Matcher } from "./matcher.js";
import { ownPlaylist, type OwnPlaylist } from "./own_playlist.js";
import { asTheTree } from "./playlist.js";
import type { Rendition } from "./renditions.js";
import { variablesIn, withVariables, type Variables } from "./variables.js";

/** A playlist's text, and its URL after redirects. */
export interface Answer {
  readonly text: string;
  readonly url: string;
}

/** The tracks that the tree has. */
export interface Tracks {
  trackOf(rendition: Rendition): MasterTrack | undefined;
  descriptors(track: number): readonly Descriptor[];
  /** Whether the player gets a rendition in parts. */
  takesParts?(rendition: Rendition): boolean;
}

interface Reading {
  readonly list: OwnPlaylist;
  readonly rendition: Rendition;
  readonly answer: Answer;
  /** When it was read, or when the last attempt to read it again began. */
  at: number;
  /** Whether it was read for the relay engine and not given to the player yet. */
  isNews: boolean;
  /** The text without parts, once that was needed. */
  whole?: string;
  /** The tree's last playlist, and the same with the past before it. */
  last?: { readonly text: string; readonly withPast: string };
  /** Undefined if there was nothing to compare yet. */
  hasTreesAddresses: boolean | undefined;
}

const MAX_READINGS = 8;
const MAX_BASES = 256;
/** How far from its expected position an object may be, because advertisements shift numbers. */
const NEAR = 32;
/** How often to read a playlist again for an object that it does not list yet. */
const MAX_RELOADS = 4;

export class OwnPlaylists {
  readonly #readings = new Map<string, Reading>();
  /** The URL that each playlist was first read from, by the playlist's own URL. */
  readonly #bases = new Map<string, string>();
  /** The lowest of the tree's epochs that can have what the CDN lists now, by track. */
  readonly #leastEpochs = new Map<number, number>();
  /** The last text of each playlist that may be from an outdated cache. */
  readonly #doubtful = new Map<string, string>();
  /** The variables of the master playlist. */
  #variables: Variables = new Map();
  readonly #reloads = new Map<string, { done: Promise<void>; end: () => void }>();

  constructor(
    private readonly tracks: Tracks,
    private readonly matcher: Matcher,
    /** Reads a playlist from the CDN, as the player would. */
    private readonly read: (uri: string) => Promise<Answer>,
    private readonly now: () => number = () => performance.now(),
  ) {}

  /** Whether the player gets a playlist with its parts. */
  #parts(rendition: Rendition): boolean {
    return this.tracks.takesParts?.(rendition) ?? false;
  }

  /** Records a playlist that the CDN has given to the player. Returns the text for the player. */
  take(name: string, rendition: Rendition, { text, url }: Answer, isNews = false): string {
    this.learn(text, url);
    if (!text.includes("#EXTINF")) return text;
    const answer = { text: withVariables(text, url, this.#variables), url };
    const base = this.#baseOf(rendition, answer);
    const list = ownPlaylist(name, answer.text, answer.url, base);
    if (list) this.#keep(name, { list, rendition, answer, isNews });
    return asTheTree(answer.text, base, this.#parts(rendition));
  }

  /** Records the variables of a master playlist, which other playlists may import. */
  learn(text: string, url: string): void {
    if (text.includes("#EXT-X-STREAM-INF:")) this.#variables = variablesIn(text, url);
  }

  /**
   * Returns the URL that a playlist was first read from. Segment URLs are based on
   * it, so that a redirect to another host does not change their lines. hls.js would
   * treat them as other segments.
   */
  #baseOf({ uri }: Rendition, { url }: Answer): string {
    const address = uri.split("?")[0] ?? uri;
    const base = this.#bases.get(address) ?? url;
    if (this.#bases.size < MAX_BASES) this.#bases.set(address, base);
    return base;
  }

  #keep(name: string, news: Pick<Reading, "list" | "rendition" | "answer" | "isNews">): void {
    this.#readings.delete(name);
    this.#readings.set(name, { ...news, at: this.now(), hasTreesAddresses: undefined });
    for (const oldest of this.#readings.keys())
      if (this.#readings.size > MAX_READINGS) this.#readings.delete(oldest);
    this.#reloads.get(name)?.end();
  }

  /**
   * Returns a playlist that was read for the relay engine since the player's last request, if it is
   * as new as the player would expect.
   */
  news(name: string): Answer | undefined {
    const reading = this.#readings.get(name);
    if (!reading?.isNews || this.now() - reading.at > reading.list.targetMs / 2) return undefined;
    reading.isNews = false;
    const { answer, rendition } = reading;
    return {
      ...answer,
      text: asTheTree(answer.text, this.#baseOf(rendition, answer), this.#parts(rendition)),
    };
  }

  /** Puts the segments that the CDN listed earlier before the tree's playlist. */
  withPast(name: string, text: string): string {
    const reading = this.#readings.get(name);
    if (!reading || !text.includes("#EXT-X-PART:")) return text;
    const { answer, rendition } = reading;
    // Keep the results: this is called several times for each part, and the past may be long.
    reading.whole ??= asTheTree(answer.text, this.#baseOf(rendition, answer));
    if (reading.last?.text !== text)
      reading.last = { text, withPast: withPast(text, reading.whole) };
    return reading.last.withPast;
  }

  /** Discards what the CDN has listed in a playlist before the packager was restarted. */
  forget(name: string): void {
    this.#readings.delete(name);
  }

  /** Returns the newest segment that the CDN has listed in a playlist. */
  newest(name: string): Listed | undefined {
    return this.#readings.get(name)?.list.segments.at(-1);
  }

  /** The playlists that were read last, one of each kind. */
  get #last(): Reading[] {
    const all = [...this.#readings.values()];
    return [...new Map(all.map((reading) => [reading.rendition.kind, reading])).values()];
  }

  /** The renditions that were read last, one of each kind. */
  get renditions(): Rendition[] {
    return this.#last.map(({ rendition }) => rendition);
  }

  /** Returns the track that a playlist belongs to. */
  trackOf(name: string): MasterTrack | undefined {
    const reading = this.#readings.get(name);
    return reading && this.tracks.trackOf(reading.rendition);
  }

  /**
   * Whether a playlist has other URLs than the tree. One that was not read yet is
   * treated like the last one.
   */
  isApart(name: string): boolean {
    const reading = this.#readings.get(name) ?? [...this.#readings.values()].pop();
    return reading !== undefined && this.#hasTreesAddresses(reading) === false;
  }

  /** Whether all renditions that were read last are known to have the tree's URLs. */
  get areShared(): boolean {
    return this.#last.length > 0 && this.#last.every((reading) => this.#hasTreesAddresses(reading));
  }

  /**
   * Whether a playlist that `perhaps` shows a restart may be from an outdated cache. A packager that
   * was restarted soon lists more, or ends the stream.
   */
  mayBeOutdated(name: string, text: string, perhaps: boolean): boolean {
    const before = this.#doubtful.get(name) ?? text;
    const isDoubtful = perhaps && before === text && !text.includes("#EXT-X-ENDLIST");
    if (isDoubtful) this.#doubtful.set(name, text);
    else this.#doubtful.delete(name);
    return isDoubtful;
  }

  /**
   * Records that the CDN lists a new run of the packager. The tree may not know it yet. `had` is
   * what the player has of the playlist.
   */
  restarted(name: string, had: PlayerList): void {
    const reading = this.#readings.get(name);
    const track = reading && this.tracks.trackOf(reading.rendition)?.index;
    const epoch = reading && epochOf(this.#known(reading), had);
    if (track === undefined || epoch === undefined) return;
    this.#leastEpochs.set(track, Math.max(this.#leastEpoch(track), epoch + 1));
  }

  /** Whether a track's epoch is from before the last restart that the CDN has shown. */
  isOutdated({ track, epoch }: Pick<ObjectKey, "track" | "epoch">): boolean {
    return epoch < this.#leastEpoch(track);
  }

  /** Each track counts its epochs itself. Its parts and its whole segments have the same ones. */
  #leastEpoch(track: number): number {
    return this.#leastEpochs.get(track % PARTS_INDEX) ?? 0;
  }

  /** Returns the tree's objects of a rendition, in whole segments or in parts. */
  #known({ rendition }: Reading): Descriptor[] {
    const track = this.tracks.trackOf(rendition);
    const indexes = track ? [track.index, track.index + PARTS_INDEX] : [];
    return indexes.flatMap((index) => this.tracks.descriptors(index));
  }

  #hasTreesAddresses(reading: Reading): boolean | undefined {
    if (reading.hasTreesAddresses !== undefined) return reading.hasTreesAddresses;
    const known = this.#known(reading);
    // After a restart of the packager, other segments have the same numbers.
    const track = this.tracks.trackOf(reading.rendition)?.index ?? 0;
    const epoch = Math.max(this.#leastEpoch(track), ...known.map(({ key }) => key.epoch));
    const segments = known.filter(({ key }) => key.kind === "segment" && key.epoch === epoch);
    const uris = new Map(segments.map(({ key, uri }) => [Number(key.sequence), uri]));
    const compared = reading.list.segments.slice(-NEAR).flatMap(({ sequence, uri }) => {
      const theirs = uris.get(sequence);
      return theirs === undefined ? [] : theirs === uri;
    });
    if (compared.length > 0) reading.hasTreesAddresses = compared.every(Boolean);
    return reading.hasTreesAddresses;
  }

  /**
   * Returns a segment or an init section as its playlist lists it now. `uri` is the URL by which
   * the player knows it. `sequence` is undefined for an init section.
   */
  listed(
    name: string,
    uri: string,
    offset: number,
    sequence: number | undefined,
  ): Listed | undefined {
    const list = this.#readings.get(name)?.list;
    const is = (one: Listed) => one.shownUri === uri && (one.byteRange?.offset ?? 0) === offset;
    if (sequence === undefined) return list?.inits.find(is);
    const segment = list?.segments[sequence - (list.segments[0]?.sequence ?? 0)];
    return segment && is(segment) ? segment : undefined;
  }

  /**
   * Returns the URL at which this viewer reads an object of the tree from the CDN.
   *
   * This is the viewer's own URL for the object. The tree may have an advertisement where this
   * viewer got another one. Other viewers wait for what follows it, so it is read at the tree's
   * URL. Throws if the object is older than the viewer's playlist, or is not listed in time.
   */
  async addressOf(uri: string, key: ObjectKey): Promise<string> {
    for (let reload = 0; reload <= MAX_RELOADS; reload++) {
      const name = this.#nameOf(key.track);
      const reading = name === undefined ? undefined : this.#readings.get(name);
      if (name === undefined || !reading) {
        if (!this.isApart("")) return uri;
        break;
      }
      if (this.#hasTreesAddresses(reading) !== false) return uri;
      const { list, at } = reading;
      // If the player would have read the playlist again by now, its links may have expired.
      const isOld = !list.hasEnded && this.now() - at > list.targetMs * 2;
      if (!isOld) {
        const known = this.tracks.descriptors(key.track).find((one) => isSame(one.key, key));
        const found = this.#find(list, known ?? { key, uri, byteRange: undefined });
        if (found) return found.uri;
        const newest = list.segments.at(-1)?.sequence ?? 0;
        const behind = newest - Number(key.sequence) - this.matcher.offset(name);
        const isOther = behind >= 0 && behind < list.segments.length && this.matcher.knows(name);
        if (isOther) return uri;
        if (behind >= 0 || list.hasEnded) break;
      }
      await this.#reload(name, reading);
    }
    throw new Error("the viewer's own playlist does not contain the segment");
  }

  #nameOf(track: number): string | undefined {
    return [...this.#readings.keys()].findLast((name) => this.trackOf(name)?.index === track);
  }

  #find(list: OwnPlaylist, object: Candidate): Listed | undefined {
    const is = (one: Listed) => this.matcher.find(one, [object]) !== undefined;
    if (object.key.kind === "init") return list.inits.findLast(is);
    const first = list.segments[0]?.sequence ?? 0;
    const place = Number(object.key.sequence) + this.matcher.offset(list.name) - first;
    return list.segments.slice(Math.max(0, place - NEAR), Math.max(0, place + NEAR)).find(is);
  }

  /**
   * Reads a playlist again, or waits until the player has done so. Before it reads, it waits as
   * long as a player that has found nothing new.
   */
  #reload(name: string, reading: Reading): Promise<void> {
    const { at, list, rendition } = reading;
    const running = this.#reloads.get(name);
    if (running) return running.done;
    let end: () => void = () => undefined;
    const done = new Promise<void>((resolve) => {
      const timer = setTimeout(
        () => {
          reading.at = this.now();
          this.read(rendition.uri)
            .then((answer) => {
              this.take(name, rendition, answer, true);
            })
            .catch(() => undefined)
            .finally(end);
        },
        Math.max(0, at + list.targetMs / 2 - this.now()),
      );
      end = () => {
        clearTimeout(timer);
        this.#reloads.delete(name);
        resolve();
      };
    });
    this.#reloads.set(name, { done, end });
    return done;
  }
}

const isSame = (a: ObjectKey, b: ObjectKey): boolean =>
  a.track === b.track && a.epoch === b.epoch && a.kind === b.kind && a.sequence === b.sequence;
