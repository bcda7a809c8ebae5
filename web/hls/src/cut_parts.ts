/**
 * Adds to a playlist the parts that the signer has cut from growing segments, so that hls.js plays with
 * low latency. `libs/media/src/hls/cut.rs` does the same.
 *
 * The parts are byte ranges of the segments, so the CDN has them too. They are added only to the very
 * playlist that the signer reads, because any other may continue with an ad of its own.
 */
import { lastOf } from "@espalier/client/internal";
import type { Descriptor } from "@espalier/client";
import type { Loader, LoaderConfiguration, LoaderContext } from "hls.js";
import { PlainLoader, type Callbacks } from "./plain_loader.js";

/** How many of the newest descriptors are used. */
const NEWEST = 32;
/** How often a blocking reload looks for its part, and for how long, in ms. */
const WAIT = { step: 20, longest: 2_000 };
/** hls.js misplaces the last segment of a playlist with parts, unless another line follows it. */
const END = "# Parts added by Espalier\n";

/** A playlist with parts, and the segment and part that it does not list yet. */
export interface Cut {
  readonly text: string;
  readonly next: readonly [sequence: number, part: number];
}

/** Returns undefined unless the playlist lacks parts, and the descriptors continue its last segment. */
export function withParts(text: string, base: string, all: readonly Descriptor[]): Cut | undefined {
  const objects = all.slice(-NEWEST);
  const parts = objects.filter(({ key, byteRange }) => key.kind === "part" && byteRange);
  if (parts.length === 0 || /^#EXT-X-(PART|ENDLIST)/m.test(text)) return undefined;
  const partsOf = (url: string): string[] =>
    parts
      .filter(({ uri }) => uri === url)
      .filter(({ key }, index) => key.part === index)
      .map(({ lines, byteRange }) => {
        return `${lastOf(lines)},URI="${url}",BYTERANGE="${byteRange?.length}@${byteRange?.offset}"\n`;
      });
  let [sequence, last] = [Number(/MEDIA-SEQUENCE:(\d+)/.exec(text)?.[1] ?? 0), ""];
  let listed = `${text.trim()}\n`
    .replace(/^#EXT(M3U|-X-SERVER-CONTROL|-X-PREFETCH).*\s+/gm, "")
    .replace(/^#EXTINF[^]*?^([^#\s].*)/gm, (segment, uri: string) => {
      [sequence, last] = [sequence + 1, new URL(uri, base).href];
      return partsOf(last).join("") + segment;
    });
  const end = objects.map(({ uri }) => uri).lastIndexOf(last);
  if (objects[end] === undefined) return undefined;
  const { discontinuitySequence, initSequence } = objects[end];
  let growing: string[] = [];
  // A cache may still lack segments that the signer has seen.
  for (const next of objects.slice(end + 1)) {
    const { key, uri, durationMs } = next;
    if (next.discontinuitySequence !== discontinuitySequence || next.initSequence !== initSequence)
      break;
    growing = partsOf(uri);
    if (key.kind !== "segment") continue;
    listed += `${growing.splice(0).join("")}#EXTINF:${durationMs / 1_000},\n${uri}\n`;
    sequence += 1;
  }
  const target = Math.ceil(Math.max(...parts.map(({ durationMs }) => durationMs)));
  const head =
    `#EXTM3U\n#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=${(target * 3) / 1_000}\n` +
    `#EXT-X-PART-INF:PART-TARGET=${target / 1_000}\n`;
  return { text: head + listed + growing.join("") + END, next: [sequence, growing.length] };
}

/** What the playlist loaders of one player share. */
export interface Cutting {
  /** Returns the descriptors of the track that the signer reads from a URL. */
  readonly objects: (url: string) => readonly Descriptor[];
  /** The playlists that have got parts. Their servers know nothing of blocking reloads. */
  readonly cut: Set<string>;
}

export class CutLoader extends PlainLoader {
  constructor(
    plain: Loader<LoaderContext>,
    private readonly cutting: Cutting,
  ) {
    super(plain, (url) => (cutting.cut.has(withoutDirectives(url)) ? withoutDirectives(url) : url));
  }

  override load(context: LoaderContext, config: LoaderConfiguration, callbacks: Callbacks): void {
    const [url, until] = [withoutDirectives(context.url), performance.now() + WAIT.longest];
    const query = new URLSearchParams(context.url.split("?")[1]);
    const [sequence, part] = [Number(query.get("_HLS_msn")), Number(query.get("_HLS_part"))];
    const onSuccess: Callbacks["onSuccess"] = (response, stats, ...rest) => {
      const { data } = response;
      const cut = typeof data === "string" && withParts(data, url, this.cutting.objects(url));
      if (cut) this.cutting.cut.add(url);
      const isEarly = cut && (cut.next[0] - sequence || cut.next[1] - part) <= 0;
      this.waiting = isEarly && performance.now() < until ? callbacks : undefined;
      if (this.waiting)
        setTimeout(() => {
          if (this.waiting) onSuccess(response, stats, ...rest);
        }, WAIT.step);
      else callbacks.onSuccess(cut ? { ...response, data: cut.text } : response, stats, ...rest);
    };
    super.load(context, config, { ...callbacks, onSuccess });
  }
}

const withoutDirectives = (url: string): string => url.replace(/[?&]_HLS_\w+=[^&]*/g, "");
