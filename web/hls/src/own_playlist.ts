/**
 * Parses a viewer's own media playlist, as far as needed to identify its segments. Pure.
 *
 * It treats invalid lines as the signer does (`media/src/hls/parser.rs`), so that both find the same
 * segments.
 */
import type { ByteRange } from "@espalier/client";
import type { Listed } from "./matcher.js";
import { withVariables } from "./variables.js";

export interface OwnPlaylist {
  readonly name: string;
  readonly targetMs: number;
  readonly segments: readonly Listed[];
  /** The init sections, one for each `EXT-X-MAP` tag. */
  readonly inits: readonly Listed[];
  readonly hasEnded: boolean;
}

const DEFAULT_TARGET_MS = 4_000;
/** The longest duration of a segment. The signer shortens longer ones. */
const LONGEST_MS = 900_000;

/**
 * Parses a playlist. `base` is the URL that it was read from now, `shownBase` the one that it was
 * first read from. Returns undefined for a master playlist and for one that lists nothing.
 */
export function ownPlaylist(
  name: string,
  text: string,
  base: string,
  shownBase: string = base,
): OwnPlaylist | undefined {
  if (!text.includes("#EXTINF:")) return undefined;
  const reader = new Reader(name, base, shownBase, text);
  for (const line of withVariables(text, base).split(/[\r\n]/)) reader.line(line.trim());
  const { segments, inits, targetMs, hasEnded } = reader;
  return { name, segments, inits, targetMs, hasEnded };
}

class Reader {
  readonly segments: Listed[] = [];
  readonly inits: Listed[] = [];
  targetMs = DEFAULT_TARGET_MS;
  hasEnded = false;
  private sequence: number;
  private discontinuity: number;
  private durationMs = 0;
  private dateMs: number | undefined;
  #byteRange: ByteRange | undefined;
  /** The start of the next byte range, if its tag does not state one. */
  #behind = 0;

  constructor(
    private readonly playlist: string,
    private readonly base: string,
    private readonly shownBase: string,
    text: string,
  ) {
    this.sequence = firstSequence(text);
    this.discontinuity = firstDiscontinuity(text);
  }

  line(line: string): void {
    const [, tag, value = ""] = /^#(EXT[^:]*):?(.*)/.exec(line) ?? [];
    switch (tag) {
      case undefined:
        if (line && !line.startsWith("#")) this.#segment(line);
        break;
      case "EXT-X-TARGETDURATION":
        this.targetMs = parseInt(value) * 1_000 || this.targetMs;
        break;
      case "EXT-X-DISCONTINUITY":
        this.discontinuity += 1;
        this.dateMs = undefined;
        break;
      case "EXTINF":
        this.durationMs = Math.min(Math.max(parseFloat(value) * 1_000 || 0, 0), LONGEST_MS);
        break;
      case "EXT-X-PROGRAM-DATE-TIME":
        this.dateMs = Date.parse(value) || undefined;
        break;
      case "EXT-X-BYTERANGE":
        this.#byteRange = rangeIn(value, this.#behind);
        break;
      case "EXT-X-MAP":
        this.#init(value);
        break;
      case "EXT-X-ENDLIST":
        this.hasEnded = true;
    }
  }

  #listed(kind: Listed["kind"], uri: string, byteRange: ByteRange | undefined): Listed {
    const { playlist, sequence, discontinuity, durationMs, dateMs } = this;
    const [address, shownUri] = [absolute(uri, this.base), absolute(uri, this.shownBase)];
    const place = { sequence, discontinuity, durationMs, dateMs };
    return { kind, playlist, uri: address, shownUri, byteRange, ...place };
  }

  #init(attributes: string): void {
    const [, quoted, uri = quoted] = /URI=(?:"([^"]*)"|([^",]*))/.exec(attributes) ?? [];
    const range = /BYTERANGE="?([^",]*)/.exec(attributes)?.[1];
    if (uri) this.inits.push(this.#listed("init", uri, range ? rangeIn(range, 0) : undefined));
  }

  #segment(uri: string): void {
    this.segments.push(this.#listed("segment", uri, this.#byteRange));
    this.#behind = this.#byteRange ? this.#byteRange.offset + this.#byteRange.length : 0;
    this.#byteRange = undefined;
    this.sequence += 1;
    if (this.dateMs !== undefined) this.dateMs += this.durationMs;
    this.durationMs = 0;
  }
}

/** Returns the number of the first segment in a media playlist, or 0 for a master playlist. */
export function firstSequence(text: string): number {
  return numberIn(text, "EXT-X-MEDIA-SEQUENCE");
}

/** Returns the number of discontinuities before a media playlist. */
export function firstDiscontinuity(text: string): number {
  return numberIn(text, "EXT-X-DISCONTINUITY-SEQUENCE");
}

function numberIn(text: string, tag: string): number {
  return Number(new RegExp(`^[ \\t]*#${tag}:\\s*(\\d+)`, "m").exec(text)?.[1] ?? 0);
}

/**
 * Parses `<length>[@<offset>]`. `behind` is the offset if the text has none. Returns undefined for an
 * invalid range: players then request the whole resource.
 */
export function rangeIn(text: string, behind: number): ByteRange | undefined {
  const [length, offset = behind] = text.split("@").map((number) => parseInt(number));
  return length && offset >= 0 ? { offset, length } : undefined;
}

/** Returns an absolute URL. One with an unknown variable stays as it is. */
export function absolute(uri: string, base: string): string {
  if (uri.includes("{$")) return uri;
  try {
    return new URL(uri, base).href;
  } catch {
    return uri;
  }
}
