/** Writes playlists from signed statements: the origin's lines, with absolute URLs. */
import { initOf, type Descriptor, type MasterHeader, type TrackHeader } from "@espalier/client";
import { betweenParts, endsWithoutParts, inParts } from "./low_latency.js";
import { absolute, rangeIn } from "./own_playlist.js";

export { firstDiscontinuity, firstSequence } from "./own_playlist.js";

/** Returns the init section that a segment or a part needs. */
export type InitOf = (one: Descriptor) => Descriptor | undefined;

/** The keys and the init section that apply to the lines that follow. */
export interface InForce {
  keys: string;
  map: string;
}

/**
 * Returns the origin's master playlist. It is signed with the names of its tracks, which
 * are replaced by their URLs. Returns undefined if it lists tracks at several CDNs: a name stands
 * for all of them, and the player must be able to use each. Older signers name no backups.
 */
export function masterPlaylist({ playlist, tracks }: MasterHeader): string | undefined {
  const variants = playlist.match(/^#EXT-X-STREAM-INF:.*/gm) ?? [];
  if (/[:,]\s*PATHWAY-ID=/.test(playlist) || new Set(variants).size < variants.length)
    return undefined;
  if (tracks.some(({ backupUris }) => backupUris)) return undefined;
  const uris = new Map(tracks.map(({ name, uri }) => [name, uri]));
  const named = /(^|URI=")([a-z0-9-]+)\/index\.m3u8(?=\r?$|")/gm;
  const text = playlist.replace(named, (line, before: string, name: string) => {
    const uri = uris.get(name);
    return uri === undefined ? line : before + uri;
  });
  return text || undefined;
}

/**
 * Returns the playlist of the newest consecutive segments, which must be in order. `init`
 * returns the init section that a segment needs. If that is missing, the segment and all
 * earlier ones are left out. `waits`: the player waits for parts that will follow.
 */
export function mediaPlaylist(
  header: TrackHeader,
  known: readonly Descriptor[],
  init: InitOf,
  waits = false,
): string {
  const segments = newestRun(known, init);
  const first = segments[0];
  if (!first) return "";
  const lines = [
    "#EXTM3U",
    ...header.lines.flatMap(waits ? betweenParts : inSegments),
    `#EXT-X-MEDIA-SEQUENCE:${first.key.sequence}`,
    `#EXT-X-DISCONTINUITY-SEQUENCE:${discontinuitiesBefore(first)}`,
  ];
  const inForce: InForce = { keys: "", map: "" };
  for (const segment of segments) {
    lines.push(...keysAndMap(segment, init, inForce), ...segment.lines);
    const range = segment.byteRange;
    if (range) lines.push(`${RANGE}${range.length}@${range.offset}`);
    lines.push(segment.uri);
  }
  const { endSequence } = header;
  if (endSequence !== undefined && (segments.at(-1)?.key.sequence ?? 0n) >= endSequence)
    lines.push("#EXT-X-ENDLIST");
  return withDurations(`${dated(lines, first.programDateTimeMs).join("\n")}\n`);
}

/**
 * Returns the number of discontinuities before a playlist's first segment. That segment's
 * own one is among its lines.
 */
export function discontinuitiesBefore({ lines, discontinuitySequence }: Descriptor): bigint {
  const own = lines.filter((line) => line === "#EXT-X-DISCONTINUITY").length;
  return discontinuitySequence - BigInt(own);
}

/**
 * Returns the lines that change the keys and the init section to those that a segment needs. The
 * keys before an init section apply to it too. It may be clear while its segments are encrypted.
 */
export function keysAndMap(one: Descriptor, init: InitOf, inForce: InForce): string[] {
  const section = init(one);
  const map = section && mapLine(section);
  if (!map || map === inForce.map) return keys(one, inForce);
  inForce.map = map;
  return [...keys(section, inForce), map, ...keys(one, inForce)];
}

/** Returns the lines that change the keys to those of an object. */
function keys({ keyLines }: Descriptor, inForce: InForce): string[] {
  const [before, keys] = [inForce.keys, keyLines.join("\n")];
  if (keys === before) return [];
  inForce.keys = keys;
  // A key replaces only the previous one of its format, so the others have to be ended.
  return before ? ["#EXT-X-KEY:METHOD=NONE", ...keyLines] : [...keyLines];
}

function newestRun(known: readonly Descriptor[], init: InitOf): readonly Descriptor[] {
  let from = known.length;
  for (; from > 0; from--) {
    const [one, next] = [known[from - 1], known[from]];
    if (!one || (next && one.key.sequence + 1n !== next.key.sequence)) break;
    if (initOf(one) && !init(one)) break;
  }
  return known.slice(from);
}

export const DATE = "#EXT-X-PROGRAM-DATE-TIME:";
const RANGE = "#EXT-X-BYTERANGE:";

/**
 * Adds the date of the first segment to the lines of a playlist. The origin may have written one
 * only for a segment that is no longer listed.
 */
export function dated(lines: readonly string[], ms: number | undefined): readonly string[] {
  const begin = lines.findIndex((line) => /^#EXT(INF|-X-PART):/.test(line));
  const end = lines.findIndex((line) => line && !line.startsWith("#"));
  const own = lines.slice(0, end < 0 ? lines.length : end).some((line) => line.startsWith(DATE));
  if (ms === undefined || begin < 0 || own) return lines;
  return [...lines.slice(0, begin), DATE + new Date(ms).toISOString(), ...lines.slice(begin)];
}

/**
 * Writes a duration of 0 where hls.js finds none. It would take the rest of such a line for the
 * address of another segment, and would number all later segments wrongly.
 */
function withDurations(text: string): string {
  return text.replace(/^#EXTINF:(?!\s*(\d+(\.\d*)?|\.\d+)\s*(,|$)).*$/gm, (line) => {
    const seconds = Math.max(parseFloat(line.slice("#EXTINF:".length)) || 0, 0);
    return `#EXTINF:${seconds},`;
  });
}

/**
 * Rewrites the CDN's playlist as the tree would write it, with `parts` or without. A master
 * playlist stays as it is.
 */
export function asTheTree(text: string, base: string, parts = false): string {
  if (!text.includes("#EXTINF")) return text;
  let end = 0;
  /** States where a range begins, because the segment before it may be removed. */
  const range = (line: string) => {
    const { length, offset } = rangeIn(line.slice(RANGE.length), end) ?? { length: 0, offset: 0 };
    end = offset + length;
    return length ? `${RANGE}${length}@${offset}` : "";
  };
  const line = (line: string) => {
    if (line.startsWith(RANGE)) return range(line);
    if (/^#EXT-X-(MAP|PART|PRELOAD-HINT):/.test(line))
      return line.replace(/URI="([^"]*)"/, (_, uri: string) => `URI="${absolute(uri, base)}"`);
    const uri = line.trim();
    return !uri || uri.startsWith("#") ? line.trimEnd() : absolute(uri, base);
  };
  const lines = text
    .split(/\r\n?|\n/)
    .flatMap(parts ? (endsWithoutParts(text) ? betweenParts : inParts) : inSegments);
  return withDurations(lines.map(line).join("\n"));
}

/**
 * Removes everything that would let a player request parts, because the tree has only whole
 * segments of this track. Returns no line if nothing is left.
 */
function inSegments(line: string): string[] {
  if (/^#EXT-X-(PART|PART-INF|PRELOAD-HINT|RENDITION-REPORT):/.test(line)) return [];
  if (!line.startsWith("#EXT-X-SERVER-CONTROL:")) return [line];
  const holdBack = /[:,]\s*(HOLD-BACK=[^,\s]*)/.exec(line)?.[1];
  return holdBack === undefined ? [] : [`#EXT-X-SERVER-CONTROL:${holdBack}`];
}

function mapLine({ uri, byteRange }: Descriptor): string {
  const range = byteRange ? `,BYTERANGE="${byteRange.length}@${byteRange.offset}"` : "";
  return `#EXT-X-MAP:URI="${uri}"${range}`;
}
