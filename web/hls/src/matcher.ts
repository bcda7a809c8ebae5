/**
 * Finds the object in the tree that a viewer's own playlist lists under another URL. Pure.
 *
 * `Names` compares the URLs, as for the script. A playlist adds two things:
 *
 * - Both must be at the same position in the stream.
 * - Within a run without a discontinuity, after a known segment, any value is accepted where the URLs of
 *   that segment differ, except for another host. This covers signatures in the path of each segment.
 */
import type { ByteRange, Descriptor } from "@espalier/client";
import { Names, hasBytes, type Digest } from "@espalier/client/internal";

/** A segment or an init section, as a viewer's own playlist lists it. */
export interface Listed {
  readonly kind: "segment" | "init";
  /** The name of the playlist. */
  readonly playlist: string;
  readonly uri: string;
  /**
   * The URL by which the player knows it. It stays the same if the playlist later
   * comes from another host.
   */
  readonly shownUri: string;
  readonly byteRange: ByteRange | undefined;
  /** For an init section, this and the next fields are those of the first segment that needs it. */
  readonly sequence: number;
  readonly discontinuity: number;
  readonly durationMs: number;
  readonly dateMs: number | undefined;
}

/** An object in the tree. If it was only announced, less is known about it. */
export type Candidate = Pick<Descriptor, "key" | "uri" | "byteRange"> &
  Partial<Pick<Descriptor, "durationMs" | "programDateTimeMs" | "discontinuitySequence">>;

/** The last segment of a playlist that was found in the tree. */
interface Anchor {
  readonly own: Listed;
  readonly tree: Candidate;
  /** The positions at which the URLs of its run have differed. */
  readonly differs: ReadonlySet<string>;
}

/** The tolerance for durations in ms, because players and packagers round them. */
const SAME_DURATION_MS = 250;
/** The tolerance for dates in ms, because dates that are calculated from an earlier one drift. */
const SAME_DATE_MS = 1_000;

export class Matcher {
  readonly names = new Names(false);
  readonly #anchors = new Map<string, Anchor>();
  /** Whether a segment has had other bytes than the object that it matched. */
  isRefuted = false;

  /** Discards everything, because the viewer may now have another source. */
  forget(): void {
    this.names.forget();
    this.#anchors.clear();
    this.isRefuted = false;
  }

  /**
   * Returns the object of a track that has the same bytes as a segment from the CDN,
   * if there is exactly one.
   */
  prove<T extends Descriptor>(own: Listed, digest: Digest, track: readonly T[]): T | undefined {
    const same = track.filter((object) => object.key.kind === own.kind && hasBytes(object, digest));
    const [object] = same;
    // Some services watermark segments for each viewer. There, URLs say nothing about the bytes.
    if (!object && this.find(own, track)) this.isRefuted = true;
    // Silence and empty subtitles have the same bytes in many segments, which proves nothing.
    if (!object || same.length > 1 || !isAtSamePlace(own, object)) return undefined;
    this.#learn(own, object);
    return object;
  }

  /** Returns the object of a track that a segment corresponds to, and learns from the match. */
  match<T extends Candidate>(own: Listed, track: readonly T[]): T | undefined {
    const object = this.find(own, track);
    if (object) this.#learn(own, object);
    return object;
  }

  /** Does the same as {@link match}, but learns nothing. */
  find<T extends Candidate>(own: Listed, track: readonly T[]): T | undefined {
    if (this.isRefuted) return undefined;
    const anchor = this.#anchors.get(own.playlist);
    const there = track.filter(
      (object) => object.key.kind === own.kind && isAtSamePlace(own, object),
    );
    const next = there.find((object) => anchor && this.#follows(anchor, own, object));
    if (next) return next;
    // If URLs are repeated, only segments after a known one can be identified.
    const [object, another] = there.filter((object) => this.names.areSame(own.uri, object.uri));
    return another ? undefined : object;
  }

  /** Whether any segment of a playlist was found in the tree. */
  knows(playlist: string): boolean {
    return this.#anchors.has(playlist) && !this.isRefuted;
  }

  /** Returns how much higher a playlist's sequence numbers are than the tree's. */
  offset(playlist: string): number {
    const anchor = this.#anchors.get(playlist);
    return anchor ? anchor.own.sequence - Number(anchor.tree.key.sequence) : 0;
  }

  /** Whether both are equally far from the known pair, in its run, with no other differences. */
  #follows(anchor: Anchor, own: Listed, object: Candidate): boolean {
    const { key, discontinuitySequence: run } = object;
    const { key: from, discontinuitySequence: fromRun } = anchor.tree;
    const isSameRun =
      own.kind === "segment" &&
      own.discontinuity === anchor.own.discontinuity &&
      key.track === from.track &&
      key.epoch === from.epoch &&
      (run === undefined || fromRun === undefined || run === fromRun) &&
      key.sequence - from.sequence === BigInt(own.sequence - anchor.own.sequence);
    if (!isSameRun) return false;
    const { names } = this;
    const differs = names.differences(own.uri, object.uri).filter(names.isMeaningful);
    // Another host may belong to an advertiser.
    if (differs.some(({ place }) => place === "host" || !anchor.differs.has(place))) return false;
    // A part on which both URLs agree must distinguish the segment from its neighbour. Otherwise
    // only their order would support the match.
    const isItself = own.sequence === anchor.own.sequence;
    const isOtherRange = own.byteRange?.offset !== anchor.own.byteRange?.offset;
    const changes = names.differences(own.uri, anchor.own.uri);
    return isItself || isOtherRange || changes.some(({ place }) => !anchor.differs.has(place));
  }

  #learn(own: Listed, tree: Candidate): void {
    const before = this.#anchors.get(own.playlist);
    const isSameRun =
      before?.own.discontinuity === own.discontinuity &&
      before.tree.discontinuitySequence === tree.discontinuitySequence;
    this.names.learn(own.uri, tree.uri, isSameRun);
    if (own.kind === "init") return;
    const places = this.names.differences(own.uri, tree.uri).map(({ place }) => place);
    const differs = new Set([...(isSameRun ? before.differs : []), ...places]);
    this.#anchors.set(own.playlist, { own, tree, differs });
  }
}

function isAtSamePlace(own: Listed, object: Candidate): boolean {
  const [range, other] = [own.byteRange, object.byteRange];
  if (range?.offset !== other?.offset || range?.length !== other?.length) return false;
  if (own.kind === "init") return true;
  const { durationMs, programDateTimeMs: date } = object;
  const isAsLong =
    durationMs === undefined || Math.abs(durationMs - own.durationMs) <= SAME_DURATION_MS;
  const isThen =
    date === undefined || own.dateMs === undefined || Math.abs(date - own.dateMs) <= SAME_DATE_MS;
  return isAsLong && isThen;
}
