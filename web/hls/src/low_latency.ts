/** Writes and adapts playlists that list segments in parts. Pure. */
import { initOf, type Descriptor, type TrackHeader } from "@espalier/client";
import { areAllParts } from "@espalier/client/internal";
import {
  DATE,
  dated,
  discontinuitiesBefore,
  firstDiscontinuity,
  firstSequence,
  keysAndMap,
  type InitOf,
  type InForce,
} from "./playlist.js";

/** How many segments are listed with their parts, besides the one that is still being written. */
const IN_PARTS = 4;
/** How many parts the tree's playlist may be behind the CDN's. Waiting cannot make up for more. */
const MAX_LATE = 2;
/** How many segments the playlist of an outdated cache may be behind what the player has. */
const MAX_OUTDATED = 4;

interface Segment {
  readonly sequence: bigint;
  /** The parts from the first one on, without a gap. */
  readonly parts: Descriptor[];
  /** The descriptor that says that the segment is complete, and how to list it then. */
  whole: Descriptor | undefined;
}

/** The segment and part that hls.js asks a playlist to wait for, and the URL without them. */
export interface Directives {
  readonly url: string;
  readonly sequence: number | undefined;
  readonly part: number;
}

export function directives(address: string): Directives {
  const url = address.replace(/(?<=[?&])_HLS_[^&]*&?/g, "").replace(/[?&]$/, "");
  const number = (name: string) => {
    const text = new RegExp(`[?&]_HLS_${name}=(\\d+)`).exec(address)?.[1];
    return text === undefined ? undefined : Number(text);
  };
  return { url, sequence: number("msn"), part: number("part") ?? -1 };
}

/**
 * Returns the segment that a playlist lists only in parts so far, the number of these parts, and
 * the number of parts of the segment before it.
 */
function newestIn(text: string): { sequence: number; parts: number; before: number } {
  const first = firstSequence(text);
  const segments = text.split("#EXTINF:");
  const partsOf = (segment = "") => segment.match(/^#EXT-X-PART:/gm)?.length ?? 0;
  const [parts, before] = [partsOf(segments.at(-1)), partsOf(segments.at(-2))];
  return { sequence: first + segments.length - 1, parts, before };
}

/**
 * Whether a playlist will soon have what was requested, because the tree is only
 * a little behind the CDN.
 */
export function isClose(text: string, { sequence, part }: Directives): boolean {
  if (sequence === undefined || !text) return false;
  const newest = newestIn(text);
  if (part < 0) return newest.sequence >= sequence;
  const each = Math.max(newest.before, MAX_LATE);
  return (sequence - newest.sequence) * each + part + 1 - newest.parts <= MAX_LATE;
}

/** Returns after how many ms a playlist gets its next part, or its next segment without parts. */
export function stepOf(text: string): number {
  const tag = endsWithoutParts(text) ? /TARGETDURATION:([\d.]+)/ : /PART-TARGET=([\d.]+)/;
  return Number(tag.exec(text)?.[1] ?? 0.5) * 1_000;
}

/** Whether a playlist has what was requested. */
export function hasNews(text: string, { sequence, part }: Directives): boolean {
  if (sequence === undefined || text.includes("#EXT-X-ENDLIST")) return true;
  const newest = newestIn(text);
  return (
    newest.sequence > sequence || (newest.sequence === sequence && part >= 0 && newest.parts > part)
  );
}

/**
 * Returns the playlist of a track of parts, or an empty text if there is nothing to list. It has
 * the newest consecutive segments whose parts are all known. The objects must be in order.
 */
export function lowLatencyPlaylist(
  header: TrackHeader,
  known: readonly Descriptor[],
  init: InitOf,
): string {
  const segments = newestRun(inSegments(newestOf(known, header.windowSegments)), init);
  const first = segments[0]?.parts[0];
  if (!first) return "";
  const lines = [
    "#EXTM3U",
    ...header.lines.flatMap(inParts),
    `#EXT-X-MEDIA-SEQUENCE:${first.key.sequence}`,
    `#EXT-X-DISCONTINUITY-SEQUENCE:${discontinuitiesBefore(first)}`,
  ];
  const inForce: InForce = { keys: "", map: "" };
  for (const [index, { parts, whole }] of segments.entries()) {
    const [opening] = parts;
    if (!opening) continue;
    const before = opening.lines.slice(0, -1);
    lines.push(...keysAndMap(opening, init, inForce), ...before);
    if (index + IN_PARTS + 1 >= segments.length) lines.push(...parts.map(partLine));
    const written = new Set(before);
    if (whole) lines.push(...whole.lines.filter((line) => !written.has(line)), whole.uri);
  }
  const { endSequence } = header;
  const last = segments.at(-1);
  // A player that reads the end tag does not ask again, so everything must be listed.
  const ends = endSequence !== undefined && last?.whole && last.sequence >= endSequence;
  // If nothing follows, hls.js takes the last segment for one that is still being written. It does
  // not request the hinted URL.
  lines.push(ends ? "#EXT-X-ENDLIST" : '#EXT-X-PRELOAD-HINT:TYPE=PART,URI="next"');
  return `${dated(lines, first.programDateTimeMs).join("\n")}\n`;
}

/**
 * Returns the objects of as many segments as the origin lists, and of the one that is still being
 * written. The tree remembers thousands of older ones.
 */
function newestOf(known: readonly Descriptor[], window: number): readonly Descriptor[] {
  const last = known.findLast(({ key }) => key.kind !== "init")?.key.sequence;
  if (window === 0 || last === undefined) return known;
  const older = known.findLastIndex(({ key }) => key.sequence + BigInt(window) < last);
  return known.slice(older + 1);
}

function inSegments(known: readonly Descriptor[]): Segment[] {
  const segments: Segment[] = [];
  for (const one of known) {
    const { kind, sequence, part } = one.key;
    if (kind === "init") continue;
    let last = segments.at(-1);
    if (last?.sequence !== sequence)
      segments.push((last = { sequence, parts: [], whole: undefined }));
    if (kind === "segment") last.whole = one;
    else if (part === last.parts.length) last.parts.push(one);
  }
  return segments;
}

function newestRun(segments: readonly Segment[], init: InitOf): readonly Segment[] {
  let from = segments.length;
  for (; from > 0; from--) {
    const [one, next] = [segments[from - 1], segments[from]];
    const opening = one?.parts[0];
    if (!one || !opening || (initOf(opening) && !init(opening))) break;
    if (next && one.sequence + 1n !== next.sequence) break;
    if (next && !(one.whole && areAllParts(one.parts, one.whole))) break;
  }
  return segments.slice(from);
}

function partLine({ lines, uri, byteRange }: Descriptor): string {
  const range = byteRange ? `,BYTERANGE="${byteRange.length}@${byteRange.offset}"` : "";
  return `${lines.at(-1) ?? ""},URI="${uri}"${range}`;
}

/** Whether a playlist ends with segments without parts, such as an advertisement. */
export function endsWithoutParts(text: string): boolean {
  const { parts, before } = newestIn(text);
  return parts + before === 0;
}

/** What the player already has of a playlist. */
export interface Had {
  readonly startSN: number;
  readonly lastPartSn: number;
  readonly lastPartIndex: number;
  /** Its segments. hls.js knows when one ends as soon as it has loaded all of it at once. */
  readonly fragments?: readonly ({ readonly endPTS?: number | undefined } | null)[];
  readonly partList:
    readonly { readonly fragment: { readonly sn: number | "initSegment" } }[] | null;
}

/** Whether a playlist reaches at least as far as what the player has, if that has parts. */
export function isNoOlder(text: string, had: Had | undefined): boolean {
  if (!had?.partList?.length) return true;
  return hasNews(text, { url: "", sequence: had.lastPartSn, part: had.lastPartIndex });
}

/**
 * Whether a playlist does not reach what the player has. The packager was restarted and counts from
 * the beginning again, or a cache is outdated.
 */
export function isApartFrom(
  text: string,
  { startSN, lastPartSn }: Pick<Had, "startSN" | "lastPartSn">,
): boolean {
  const newest = newestIn(text).sequence;
  return newest <= startSN || newest + MAX_OUTDATED < lastPartSn;
}

/**
 * Shortens a playlist to continue what the player has. hls.js loses its position if segments or
 * parts begin earlier than before, unless it knows when a segment ends.
 */
export function goingOn(text: string, had: Had | undefined): string {
  if (!had || isApartFrom(text, had)) return text;
  const knowsTimes = had.fragments?.some((one) => one?.endPTS !== undefined) ?? false;
  if (!had.partList && knowsTimes) return text;
  const first = Number(had.partList?.[0]?.fragment.sn) || 0;
  let sequence = firstSequence(text);
  const lines = text.split("\n").filter((line) => {
    if (line && !line.startsWith("#")) sequence += 1;
    return sequence >= first || !line.startsWith("#EXT-X-PART:");
  });
  return since(lines.join("\n"), had.startSN);
}

/** Tags that describe the whole playlist and not its content. */
const HEAD =
  /^#EXT(M3U|-X-(VERSION|TARGET|MEDIA-SEQ|SERVER|DISCONTINUITY-SEQ|PART-INF|INDEPENDENT|START|DEFINE|PLAYLIST-TYPE))/;

/**
 * Puts segments of another playlist before a playlist of parts. The result is as
 * long as the other playlist.
 */
export function withPast(text: string, before: string): string {
  const [first, from] = [text, before].map(firstSequence) as [number, number];
  const count = before.split("#EXTINF:").length - 1;
  // The playlist of an event only grows.
  const isEvent = before.includes("#EXT-X-PLAYLIST-TYPE:");
  const begin = isEvent ? from : Math.max(from, newestIn(text).sequence - count);
  const reaches = begin < first && from + count >= first;
  if (!reaches || !text.includes("#EXT-X-PART:")) return text;
  const older = since(before, begin);
  const past = older.split("\n");
  let left = first - begin;
  const end = past.findIndex((line) => line && !line.startsWith("#") && --left === 0) + 1;
  const lines = text.split("\n");
  const head = lines.findIndex((line) => line.startsWith("#EXT-X-DISCONTINUITY-SEQUENCE:"));
  return [
    ...lines.slice(0, head).filter((line) => !line.startsWith("#EXT-X-MEDIA-SEQUENCE:")),
    `#EXT-X-MEDIA-SEQUENCE:${begin}`,
    `#EXT-X-DISCONTINUITY-SEQUENCE:${firstDiscontinuity(older)}`,
    ...past.slice(0, end).filter((line) => !HEAD.test(line)),
    // Keys of the past end here. The tree's own lines name the keys that follow, if there are any.
    ...(older.includes("#EXT-X-KEY:") ? ["#EXT-X-KEY:METHOD=NONE"] : []),
    ...lines.slice(head + 1),
  ].join("\n");
}

/** Removes all segments before the given one. Tags that also apply to later segments stay. */
export function since(text: string, sequence: number): string {
  const first = firstSequence(text);
  let left = sequence - first;
  if (left <= 0) return text;
  let [gone, date, duration] = [0, NaN, 0];
  const lines = text.split("\n").filter((line) => {
    if (
      left <= 0 ||
      /^#EXT(M3U|-X-(VERSION|TARGETDURATION|MEDIA-SEQUENCE|SERVER|DISCONTINUITY-)|-X-(PART-INF|MAP|KEY|DEFINE|INDEPENDENT))/.test(
        line,
      )
    )
      return true;
    if (line === "#EXT-X-DISCONTINUITY") gone += 1;
    if (line.startsWith(DATE)) date = Date.parse(line.slice(DATE.length));
    if (line.startsWith("#EXTINF:")) duration = parseFloat(line.slice("#EXTINF:".length)) * 1_000;
    if (line && !line.startsWith("#")) [left, date] = [left - 1, date + duration];
    return false;
  });
  const before = firstDiscontinuity(text);
  const rest = lines.filter((line) => !line.startsWith("#EXT-X-DISCONTINUITY-SEQUENCE:"));
  return dated(rest, Number.isNaN(date) ? undefined : date)
    .join("\n")
    .replace(
      /^#EXT-X-MEDIA-SEQUENCE:.*$/m,
      `#EXT-X-MEDIA-SEQUENCE:${sequence}\n#EXT-X-DISCONTINUITY-SEQUENCE:${before + gone}`,
    );
}

/** Adapts a line of the origin for playlists with parts. The tree does not offer delta updates. */
export function inParts(line: string): string[] {
  return line.startsWith(CONTROL) ? [without(line, "CAN-SKIP-[A-Z]+")] : [line];
}

/**
 * Does the same for a playlist that ends with segments without parts. hls.js 1.7 would not load these
 * before the next part if older parts were listed. It waits for that part, but stays as far behind
 * live as whole segments require.
 */
export function betweenParts(line: string): string[] {
  if (line.startsWith("#EXT-X-PART:")) return [];
  return inParts(line).map((it) => (it.startsWith(CONTROL) ? without(it, "PART-HOLD-BACK") : it));
}

const CONTROL = "#EXT-X-SERVER-CONTROL:";

function without(line: string, attribute: string): string {
  return line.replace(new RegExp(`(?<=[:,])${attribute}=[^,\\s]*,?`, "g"), "").replace(/,$/, "");
}
