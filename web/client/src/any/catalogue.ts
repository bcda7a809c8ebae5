/**
 * Finds in the tree what a player requests, by its URL and its byte range. HLS and DASH players
 * request the same files, so they find the same objects. Pure.
 *
 * Init sections are never found, because packagers write new ones under the same name.
 */
import { PARTS_INDEX } from "../media/limits.js";
import type { ByteRange, ObjectKey } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import { areAllParts, hasBytes, type Digest } from "../players/objects.js";
import type { Names } from "../players/names.js";

/** How many of a track's newest objects are searched. */
const SEARCHED = 256;
/** How many of them show what the next URL looks like. */
const EXAMPLES = 12;
/** The endings of segments in renditions that the viewer does not receive yet. */
const ENDINGS = [".ts", ".m4s", ".mp4", ".m4a", ".m4v", ".aac", ".cmfv", ".cmfa", ".webm"];

export interface Requested {
  readonly url: string;
  readonly range: ByteRange | undefined;
}

/** The objects that make up a response, as far as they are signed. */
export interface Pieces {
  readonly known: readonly Descriptor[];
  readonly areAll: boolean;
}

export class Catalogue {
  /** The last object that the player has got of each track. */
  private readonly last = new Map<number, ObjectKey>();

  constructor(
    private readonly names: Names,
    /** Returns the descriptors of each track that the viewer receives. */
    private readonly tracks: () => readonly (readonly Descriptor[])[],
  ) {}

  /** Returns the newest segments and parts of each track, in the track's current epoch. */
  private get lists(): Descriptor[][] {
    return this.tracks().map((all) => {
      const epoch = all.at(-1)?.key.epoch;
      return all.slice(-SEARCHED).filter(({ key }) => key.kind !== "init" && key.epoch === epoch);
    });
  }

  /** Whether the signer reads none of the tracks, because nobody shares them. */
  get isUnread(): boolean {
    const newest = this.tracks().flatMap((list) => list.slice(-1));
    return newest.length > 0 && newest.every(({ isUnread }) => isUnread);
  }

  private get kinds(): Descriptor[][] {
    return this.lists.flatMap((list) =>
      ["segment", "part"].map((kind) => list.filter(({ key }) => key.kind === kind)),
    );
  }

  /** Returns the object that a request is for, or the first part of it. */
  find(requested: Requested): Descriptor | undefined {
    for (const list of this.lists) {
      const found = list.filter((object) => this.isAt(object, requested));
      const [first] = found;
      if (!first) continue;
      // Packagers may use names again. The player would then ask for the next segment with the name
      // of the oldest one, or with one that it has had.
      const { track, epoch, sequence } = first.key;
      const last = this.last.get(track);
      const isPast = last?.epoch === epoch && sequence < last.sequence;
      const isOldest = sequence === list[0]?.key.sequence;
      if (isPast || isOldest || repeatsNames(list)) return undefined;
      this.last.set(track, first.key);
      return first;
    }
    return undefined;
  }

  private isAt({ key, uri, byteRange }: Descriptor, { url, range }: Requested): boolean {
    const isThere = range
      ? byteRange?.offset === range.offset && byteRange.length === range.length
      : byteRange === undefined ||
        (key.kind === "part" && key.part === 0 && byteRange.offset === 0);
    return isThere && this.names.areSame(url, uri);
  }

  /** Returns the objects for a request. A segment consists of its parts, and may still grow. */
  pieces(found: Descriptor, { range }: Requested): Pieces {
    const { track, epoch, sequence, kind } = found.key;
    const isWholeFile = kind === "segment" || (found.byteRange !== undefined && !range);
    if (track < PARTS_INDEX || !isWholeFile) return { known: [found], areAll: true };
    const is = ({ key }: Descriptor): boolean =>
      key.track === track && key.epoch === epoch && key.sequence === sequence;
    const all = this.lists.flatMap((list) => list.filter(is));
    const parts = all.filter(({ key }) => key.kind === "part");
    const segment = all.find(({ key }) => key.kind === "segment");
    const known = parts.filter(({ key }, index) => key.part === index);
    return { known, areAll: segment !== undefined && areAllParts(parts, segment) };
  }

  /** Returns the newest object of a track if the request is for a later one, which is not signed yet. */
  before({ url, range }: Requested): Descriptor | undefined {
    for (const list of this.kinds) {
      const newest = list.at(-1);
      const pattern = this.names.pattern(list.slice(-EXAMPLES).map(({ uri }) => uri));
      if (!newest || !pattern || this.names.misfits(url, pattern).length > 0) continue;
      const order =
        fileName(url).localeCompare(fileName(newest.uri), "en", { numeric: true }) ||
        (range?.offset ?? 0) - (newest.byteRange?.offset ?? 0);
      if (order > 0) return newest;
    }
    return undefined;
  }

  /** Whether a URL fits those of the tracks that the viewer receives, apart from so many positions in the file's name. */
  fits(url: string, mostInName?: number): boolean {
    return this.kinds.some((list) => {
      const pattern = this.names.pattern(list.slice(-EXAMPLES).map(({ uri }) => uri));
      if (!pattern) return false;
      const misfits = this.names.misfits(url, pattern);
      return mostInName === undefined
        ? misfits.length === 0
        : misfits.filter((place) => place.startsWith("0.")).length <= mostInName;
    });
  }

  /** Returns whether exactly one segment has these bytes, and learns from the two URLs. */
  prove(url: string, digest: Digest): boolean {
    const all = this.lists.flat();
    const [object, another] = all.filter((one) => hasBytes(one, digest));
    // Silence has the same bytes in many segments, which proves nothing.
    if (object && !another) this.names.learn(url, object.uri);
    return object !== undefined && !another;
  }

  /** Returns how requests for segments are recognized. */
  get places(): { endings: string[]; folders: string[] } {
    const [endings, folders] = [new Set(ENDINGS), new Set<string>()];
    for (const { uri } of this.lists.flatMap((list) => list.slice(-1))) {
      const ending = /\.\w+$/.exec(fileName(uri))?.[0];
      if (ending === undefined) folders.add(new URL(".", uri).href);
      else endings.add(ending);
    }
    return { endings: [...endings], folders: [...folders] };
  }
}

const fileName = (url: string): string => new URL(url).pathname.split("/").at(-1) ?? "";

function repeatsNames(list: readonly Descriptor[]): boolean {
  // Of a segment in parts, only the parts have byte ranges.
  const objects = list.filter(({ key }) => key.track < PARTS_INDEX || key.kind === "part");
  const names = objects.map(({ uri, byteRange }) => `${uri} ${byteRange?.offset ?? 0}`);
  return new Set(names).size < names.length;
}
