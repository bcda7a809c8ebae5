/**
 * Finds in the tree the fragments that the player reads, whatever their URLs are.
 *
 * Fragments from the CDN are the evidence: they are hashed and compared with what the
 * tree has at the same position. If this shows that the tree cannot help, the viewer
 * leaves it, and tries again later.
 */
import type { Descriptor } from "@espalier/client";
import { Use, digestOf, type Digest } from "@espalier/client/internal";
import type { PlayerSegment } from "./epochs.js";
import type { Library } from "./library.js";
import type { Listed, Matcher } from "./matcher.js";
import type { OwnPlaylists } from "./own_playlists.js";

/** The most fragments from the CDN to keep until they can be compared. */
const MAX_EVIDENCE = 6;

interface Evidence {
  readonly listed: Listed;
  readonly digest: Digest;
}

export class Recognition {
  private evidence: Evidence[] = [];
  private readonly use = new Use();
  /** The number of discontinuities when the viewer left the tree. Undefined while it stays. */
  private leftIn: number | undefined;
  /** The URL of the last segment that the tree had, and whether it has lacked one since. */
  private last = { uri: "", isMissing: false };

  constructor(
    private readonly library: Library,
    private readonly playlists: OwnPlaylists,
    private readonly matcher: Matcher,
    /** Called when the tree turns out not to help, and when it is worth another try. */
    private readonly helps: (can: boolean) => void,
    private readonly now: () => number = () => performance.now(),
  ) {
    library.watch(this.compare);
  }

  /** Returns the object in the tree that a fragment corresponds to. */
  object(
    uri: string,
    offset: number,
    length: number | undefined,
    segment: PlayerSegment,
    listed: Listed | undefined,
    isPart = false,
  ): Descriptor | undefined {
    const same = this.library.object(uri, offset, segment, isPart);
    const found = same ?? (listed && this.match(listed));
    // The object must be as long as the player's playlist states.
    if (!found || found.isUnread || (length !== undefined && length !== found.length))
      return undefined;
    this.taken(uri, found.length, false, listed?.discontinuity);
    return found;
  }

  /** Returns the tree's newest segment if the viewer's one is probably about to follow it. */
  before({ kind, playlist, sequence }: Listed): Descriptor | undefined {
    const track = this.playlists.trackOf(playlist);
    if (!track || kind !== "segment" || !this.use.hasTaken) return undefined;
    const newest = this.library.descriptors(track.index).findLast(({ key }) => key.kind === kind);
    const isNext = sequence - this.matcher.offset(playlist) === Number(newest?.key.sequence) + 1;
    return isNext && !newest?.isUnread ? newest : undefined;
  }

  private taken(uri: string, bytes: number, isLate: boolean, discontinuity = 0): void {
    this.use.taken(this.now());
    this.last = { uri, isMissing: false };
    this.use.timed(this.now(), bytes, isLate);
    if (this.use.isTooLate) this.leave(discontinuity);
  }

  private match(listed: Listed): Descriptor | undefined {
    const track = this.playlists.trackOf(listed.playlist);
    return track && this.matcher.match(listed, this.library.descriptors(track.index));
  }

  /**
   * Handles a fragment from the CDN. Its bytes are read before this returns, because the player
   * then transfers them to its worker.
   */
  came(listed: Listed, body: ArrayBuffer): void {
    const { use } = this;
    const now = (use.askedAt = this.now());
    if (patternOf(listed.uri) === patternOf(this.last.uri)) use.matched(now);
    if (this.leftIn !== undefined) {
      if (listed.discontinuity !== this.leftIn) use.changed();
      if (!use.isNeeded(now, false)) return;
      [this.leftIn, this.last.isMissing] = [undefined, false];
      this.matcher.forget();
      this.helps(true);
    }
    void digestOf(body).then((digest) => {
      const all = [...this.evidence, { listed, digest }];
      this.evidence = all.slice(-MAX_EVIDENCE);
      // The tree may never get this far, because it has another stream.
      const isOld = all.length > MAX_EVIDENCE && this.library.hasMaster;
      if (isOld && !use.hasTaken) this.miss(listed);
      this.compare();
    });
  }

  private miss({ discontinuity, durationMs }: Listed): void {
    if (this.leftIn !== undefined) return;
    // Time counts from the first miss, because the viewer may have had no session before.
    if (!this.last.isMissing) this.use.begin(this.now());
    [this.last.isMissing, this.use.segmentMs] = [true, durationMs];
    if (this.matcher.isRefuted) this.use.giveUp(this.now());
    if (!this.use.isNeeded(this.now(), true)) this.leave(discontinuity);
  }

  /** Whether the viewer has left because the tree had most segments too late. */
  get isTooLate(): boolean {
    return this.use.isTooLate;
  }

  /** Whether samples have to show that a URL has the bytes of an object. */
  needsSamples(uri: string, object: Descriptor): boolean {
    return !this.matcher.names.areDeclaredSame(uri, object.uri);
  }

  /** Leaves the tree until it is worth another try. */
  giveUp(discontinuity: number): void {
    this.use.giveUp(this.now());
    this.leave(discontinuity);
  }

  private leave(discontinuity: number): void {
    this.leftIn = discontinuity;
    this.evidence = [];
    this.helps(false);
  }

  private readonly compare = (): void => {
    if (this.evidence.length === 0 || !this.library.hasMaster) return;
    const { evidence } = this;
    this.evidence = [];
    for (const one of evidence) this.weigh(one);
  };

  private weigh(one: Evidence): void {
    if (this.leftIn !== undefined) return;
    const { listed, digest } = one;
    const track = this.playlists.trackOf(listed.playlist);
    const known = track ? this.library.descriptors(track.index) : [];
    const epoch = known.at(-1)?.key.epoch;
    const segments = known.filter(({ key }) => key.kind === "segment" && key.epoch === epoch);
    const [oldest, newest] = [segments[0], segments.at(-1)];
    const isAhead = !newest || this.#compareTimes(listed, newest) > 0;
    const waits = track && (isAhead || !this.library.isSettled(track.index));
    // Nothing can be compared with segments that the signer has not read.
    const place = segments.findLast((one) => this.#compareTimes(listed, one) >= 0) ?? oldest;
    if (place?.isUnread) return;
    if (this.matcher.prove(listed, digest, known))
      this.taken(listed.uri, digest.length, true, listed.discontinuity);
    else if (waits) this.evidence.push(one);
    else if (listed.kind === "segment") this.miss(listed);
  }

  /** Returns a positive number if the viewer's segment is later than the object. */
  #compareTimes({ playlist, dateMs, sequence }: Listed, object: Descriptor): number {
    const { key, programDateTimeMs: date } = object;
    return dateMs !== undefined && date !== undefined
      ? dateMs - date
      : sequence - this.matcher.offset(playlist) - Number(key.sequence);
  }
}

/** Returns what the URLs of a track's segments usually have in common. */
const patternOf = (uri: string): string => uri.replace(/\?.*|\d+/g, "");
