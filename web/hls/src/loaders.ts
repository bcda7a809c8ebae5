/** Passes hls.js's requests for fragments to the supply. Keys are left alone. */
import {
  joined,
  leadsElsewhere,
  sendsCookies,
  type Asking,
  type Pending,
  type Reply,
  type Supply,
} from "@espalier/client/internal";
import type Hls from "hls.js";
import type {
  FragmentLoaderContext,
  HlsConfig,
  Loader,
  LoaderConfiguration,
  LoaderContext,
} from "hls.js";
import { CutLoader, type Cutting } from "./cut_parts.js";
import type { Plain } from "./entrance.js";
import type { Request } from "./hooks.js";
import { PlainLoader, type Callbacks, type Resolve } from "./plain_loader.js";
import { renditionOf, trackOf } from "./renditions.js";

/** How often the progress of a fragment is reported, in ms. */
const WATCH_MS = 250;

/** What the loaders of one player share. */
export interface Player {
  readonly hls: Hls;
  /** Returns the supply while the player shows the channel. */
  readonly supply: () => Supply | undefined;
  readonly resolve: Resolve | undefined;
  /** Sends a request to the CDN as the player would. */
  readonly request: Request;
  /** The last request for a fragment of the channel. */
  readonly last: { context?: LoaderContext };
  /** Counts the bytes of other streams. */
  readonly count: (bytes: number) => void;
}

class FragmentLoader extends PlainLoader {
  #pending: Pending | undefined;
  #watching: ReturnType<typeof setInterval> | undefined;

  constructor(
    plain: Loader<LoaderContext>,
    private readonly player: Player,
  ) {
    super(plain, player.resolve ?? ((uri) => uri));
  }

  override load(
    context: FragmentLoaderContext,
    configuration: LoaderConfiguration,
    callbacks: Callbacks,
  ): void {
    const { stats } = this;
    const chunks: Uint8Array[] = [];
    let took = 0;
    const began = performance.now();
    const { maxTimeToFirstByteMs, maxLoadTimeMs } = configuration.loadPolicy;
    const take = (reply: Reply): void => {
      const limit = Math.min(chunks.length > 0 ? Infinity : maxTimeToFirstByteMs, maxLoadTimeMs);
      // The CDN has the policy's whole time, so a wait for the tree causes no error.
      const isOverdue = reply.type === "wait" && performance.now() > began + limit;
      if (isOverdue) this.#pending?.cancel();
      // hls.js would take the wait for the signer for a slow connection.
      if (chunks.length === 0) stats.loading.start = stats.loading.first = performance.now();
      if (reply.type === "bytes") {
        chunks.push(new Uint8Array(reply.body));
        took += reply.ms;
        stats.loaded += reply.body.byteLength;
        stats.total = reply.total ?? 0;
      } else if (reply.type === "end") this.#succeed(context, joined(chunks), took);
      else if (reply.type === "cdn" || isOverdue) {
        // hls.js's own loader refuses to start twice.
        stats.loading.start = stats.loading.first = stats.loaded = stats.total = 0;
        super.load(context, configuration, this.#observed(context, callbacks));
      }
    };
    this.context = context;
    this.waiting = callbacks;
    this.#pending = this.#ask(context, take);
    take({ type: this.#pending ? "wait" : "cdn" });
    if (this.#pending && !context.part && (context.frag.type as string) === "main")
      this.#watching = setInterval(this.#reportProgress.bind(this, context), WATCH_MS);
  }

  /** Switches down if the engine says so. hls.js never abandons a fragment for its lowest rendition. */
  #reportProgress({ frag }: FragmentLoaderContext): void {
    const { hls } = this.player;
    const { loaded, total, loading } = this.stats;
    const own = hls.levels[frag.level];
    const lowest = hls.levels[hls.minAutoLevel];
    if (!own || !lowest || own === lowest || !hls.autoLevelEnabled) return;
    const bps = this.#pending?.abandons({
      loadedBytes: loaded,
      totalBytes: total,
      elapsedMs: performance.now() - loading.start,
      durationMs: frag.duration * 1_000,
      bufferMs: timeUntil(frag.start, hls.media),
      ownBps: own.bitrate,
      lowestBps: lowest.bitrate,
    });
    if (bps === undefined) return;
    hls.bandwidthEstimate = bps;
    hls.nextAutoLevel = hls.minAutoLevel;
    this.abort();
  }

  #ask(context: FragmentLoaderContext, reply: (reply: Reply) => void): Pending | undefined {
    const { url, frag } = context;
    const supply = frag.sn === "initSegment" ? undefined : this.player.supply();
    const rendition = renditionOf(this.player.hls, frag);
    const find = trackOf.bind(undefined, rendition);
    const details = rendition.kind === "variant" && this.player.hls.levels[frag.level]?.details;
    const behind = details ? (details.edge - frag.start - frag.duration) * 1_000 : NaN;
    const track = supply?.requested({ url, discontinuity: frag.cc }, find, behind);
    const request = this.#requestOf(context);
    if (supply) this.player.last.context = context;
    if (!track && !supply?.proxy.awaits(track, request.deadline())) return undefined;
    return supply?.deliver(track, request, reply, find);
  }

  #requestOf(context: FragmentLoaderContext): Asking {
    const { url, frag, part, rangeStart = 0, rangeEnd } = context;
    const { hls, resolve, request } = this.player;
    return {
      url,
      range: rangeEnd ? { offset: rangeStart, length: rangeEnd - rangeStart } : undefined,
      hasCredentials: hasCredentials(this.player, url),
      dateMs: part ? undefined : (frag.programDateTime ?? undefined),
      discontinuity: frag.cc,
      isTimeReported: true,
      deadline: () => timeUntil((part ?? frag).start, hls.media),
      send: async (init: RequestInit) => request((await resolve?.(url)) ?? url, init, context),
    };
  }

  /** Passes a fragment from the tree to hls.js, which derives the bandwidth from `took`, in ms. */
  #succeed(context: LoaderContext, data: ArrayBuffer, took: number): void {
    const { stats, waiting } = this;
    const end = performance.now();
    this.waiting = undefined;
    Object.assign(stats.loading, { start: end - took, first: end - took, end });
    stats.total = stats.loaded;
    // Handlers of pages read headers from what they take for an `XMLHttpRequest` or a `Response`.
    const details = Object.assign(new Response(), {
      responseURL: context.url,
      getResponseHeader: () => null,
      getAllResponseHeaders: () => "",
    });
    waiting?.onProgress?.(stats, context, data, details);
    waiting?.onSuccess({ url: context.url, data, code: 200 }, stats, context, details);
  }

  /** Returns callbacks that show the CDN's response to the supply, before hls.js sends it to its worker. */
  #observed(asked: FragmentLoaderContext, callbacks: Callbacks): Callbacks {
    const { frag, url } = asked;
    const { onProgress } = callbacks;
    const chunks: Uint8Array[] = [];
    const copying: Callbacks["onProgress"] = (stats, context, data, details) => {
      if (data instanceof ArrayBuffer) chunks.push(new Uint8Array(data.slice(0)));
      onProgress?.(stats, context, data, details);
    };
    const onSuccess: Callbacks["onSuccess"] = (response, stats, ...rest) => {
      const { start, first, end } = stats.loading;
      const supply = this.player.supply();
      const body = chunks.length > 0 ? joined(chunks) : response.data;
      const isVariant = (frag.type as string) === "main" && frag.sn !== "initSegment";
      const isRedirected = leadsElsewhere(url, response.url || url);
      if (this.#pending && body instanceof ArrayBuffer)
        this.#pending.fetched(body, end - first, isRedirected);
      else if (supply) supply.downloaded(stats.loaded, end - start, end - first, isVariant);
      else this.player.count(stats.loaded);
      if (!this.#pending && frag.sn !== "initSegment" && body instanceof ArrayBuffer) {
        const rendition = renditionOf(this.player.hls, frag);
        supply?.fetchedEarly(rendition, this.#requestOf(asked), body, isRedirected);
      }
      callbacks.onSuccess(response, stats, ...rest);
    };
    return { ...callbacks, onSuccess, ...(onProgress && { onProgress: copying }) };
  }

  override abort(): void {
    clearInterval(this.#watching);
    this.#pending?.cancel();
    super.abort();
  }

  override destroy(): void {
    clearInterval(this.#watching);
    this.#pending?.cancel();
    super.destroy();
  }
}

const hasCredentials = ({ hls: { config }, resolve }: Player, url: string): boolean =>
  Boolean(config.xhrSetup ?? config.fetchSetup ?? resolve) || sendsCookies(url, "same-origin");

/** Returns how long it takes until the player reaches a position, in ms. */
export function timeUntil(position: number, media: HTMLMediaElement | null): number {
  if (!media?.buffered.length) return 0;
  return Math.max(0, ((position - media.currentTime) * 1_000) / (media.playbackRate || 1));
}

/** Returns the loaders of one player. `plain` are those that it had before. */
export function loaders(player: Player, plain: Plain): Pick<HlsConfig, "pLoader" | "fLoader"> {
  const own = (name: keyof Plain, config: HlsConfig): Loader<LoaderContext> =>
    new (plain[name] ?? plain.loader)(config);
  const { hls, resolve } = player;
  const fLoader = class extends FragmentLoader {
    constructor(config: HlsConfig) {
      super(own("fLoader", config), player);
    }
  };
  const objects: Cutting["objects"] = (url) => {
    const reception = player.supply()?.proxy.reception;
    const track = reception?.tracks.all.find(({ uri }) => uri === url);
    const mayCut = hls.config.lowLatencyMode && !hasCredentials(player, url);
    return mayCut && track && reception?.flows(track) ? reception.tracks.objects(track) : [];
  };
  const cutting = { objects, cut: new Set<string>() };
  const pLoader = class extends CutLoader {
    constructor(config: HlsConfig) {
      super(new PlainLoader(own("pLoader", config), resolve ?? String), cutting);
    }
  };
  return { fLoader, pLoader } as Pick<Plain, "pLoader" | "fLoader">;
}

/** Returns loaders that only apply the page's `resolve`, for browsers that are too old for the others. */
export function resolvingLoaders(resolve: Resolve, plain: Plain): ReturnType<typeof loaders> {
  const resolving = (name: keyof Plain) =>
    class extends PlainLoader {
      constructor(config: HlsConfig) {
        super(new (plain[name] ?? plain.loader)(config), resolve);
      }
    };
  return { fLoader: resolving("fLoader"), pLoader: resolving("pLoader") } as ReturnType<
    typeof loaders
  >;
}
