/** Passes hls.js's requests for fragments to the supply. Playlists and keys are left alone. */
import {
  joined,
  sendsCookies,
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
import type { Plain } from "./entrance.js";
import type { Request } from "./hooks.js";
import { PlainLoader, type Callbacks, type Resolve } from "./plain_loader.js";
import { renditionOf, trackOf } from "./renditions.js";

/** What the loaders of one player share. */
export interface Player {
  readonly hls: Hls;
  /** Returns the supply while the player shows the channel. */
  readonly supply: () => Supply | undefined;
  readonly resolve: Resolve | undefined;
  /** Sends a request to the CDN as the player would. */
  readonly request: Request;
  /** Counts the bytes of other streams. */
  readonly count: (bytes: number) => void;
}

class FragmentLoader extends PlainLoader {
  private pending: Pending | undefined;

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
    const take = (reply: Reply): void => {
      // hls.js would take the wait for the signer for a slow connection.
      if (chunks.length === 0) stats.loading.start = stats.loading.first = performance.now();
      if (reply.type === "bytes") {
        chunks.push(new Uint8Array(reply.body));
        took += reply.ms;
        stats.loaded += reply.body.byteLength;
        stats.total = reply.total ?? 0;
      } else if (reply.type === "end") this.succeed(context, joined(chunks), took);
      else if (reply.type === "cdn") {
        // hls.js's own loader refuses to start twice.
        stats.loading.start = stats.loading.first = stats.loaded = stats.total = 0;
        super.load(context, configuration, this.observed(context, callbacks));
      }
    };
    [this.context, this.waiting] = [context, callbacks];
    this.pending = this.ask(context, take);
    take({ type: this.pending ? "wait" : "cdn" });
  }

  private ask(context: FragmentLoaderContext, reply: (reply: Reply) => void): Pending | undefined {
    const { url, frag, part, rangeStart = 0, rangeEnd } = context;
    const { hls, resolve, request } = this.player;
    const supply = frag.sn === "initSegment" ? undefined : this.player.supply();
    const rendition = renditionOf(hls, frag);
    const track = supply?.requested(url, (master) => trackOf(rendition, master));
    if (!supply || !track) return undefined;
    const hook = hls.config.xhrSetup ?? hls.config.fetchSetup ?? resolve;
    const asked = {
      url,
      range: rangeEnd ? { offset: rangeStart, length: rangeEnd - rangeStart } : undefined,
      hasCredentials: hook !== undefined || sendsCookies(url, "same-origin"),
      dateMs: part ? undefined : (frag.programDateTime ?? undefined),
      discontinuity: frag.cc,
      isTimeReported: true,
      deadline: () => timeUntil((part ?? frag).start, hls.media),
      send: async (init: RequestInit) => request((await resolve?.(url)) ?? url, init),
    };
    return supply.deliver(track, asked, reply);
  }

  /** Passes a fragment from the tree to hls.js, which derives the bandwidth from `took`, in ms. */
  private succeed(context: LoaderContext, data: ArrayBuffer, took: number): void {
    const [{ stats, waiting }, end] = [this, performance.now()];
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
  private observed({ frag, url }: FragmentLoaderContext, callbacks: Callbacks): Callbacks {
    const { onProgress } = callbacks;
    const chunks: Uint8Array[] = [];
    const copying: Callbacks["onProgress"] = (stats, context, data, details) => {
      if (this.pending && data instanceof ArrayBuffer) chunks.push(new Uint8Array(data.slice(0)));
      onProgress?.(stats, context, data, details);
    };
    const onSuccess: Callbacks["onSuccess"] = (response, stats, ...rest) => {
      const [{ start, first, end }, supply] = [stats.loading, this.player.supply()];
      const body = chunks.length > 0 ? joined(chunks) : response.data;
      const isVariant = (frag.type as string) === "main" && frag.sn !== "initSegment";
      const isRedirected = (response.url || url).split("?")[0] !== url.split("?")[0];
      if (this.pending && body instanceof ArrayBuffer)
        this.pending.fetched(body, end - first, isRedirected);
      else if (supply) supply.downloaded(stats.loaded, end - start, end - first, isVariant);
      else this.player.count(stats.loaded);
      callbacks.onSuccess(response, stats, ...rest);
    };
    return { ...callbacks, onSuccess, ...(onProgress && { onProgress: copying }) };
  }

  override abort(): void {
    this.pending?.cancel();
    super.abort();
  }

  override destroy(): void {
    this.pending?.cancel();
    super.destroy();
  }
}

/** Returns how long it takes until the player reaches a position, in ms. */
function timeUntil(position: number, media: HTMLMediaElement | null): number {
  if (!media?.buffered.length) return 0;
  return Math.max(0, ((position - media.currentTime) * 1_000) / (media.playbackRate || 1));
}

/** Returns the loaders of one player. `plain` are those that it had before. */
export function loaders(player: Player, plain: Plain): Pick<HlsConfig, "pLoader" | "fLoader"> {
  const own = (name: keyof Plain, config: HlsConfig): Loader<LoaderContext> =>
    new (plain[name] ?? plain.loader)(config);
  const { resolve } = player;
  const fLoader = class extends FragmentLoader {
    constructor(config: HlsConfig) {
      super(own("fLoader", config), player);
    }
  };
  const pLoader = class extends PlainLoader {
    constructor(config: HlsConfig) {
      super(own("pLoader", config), resolve ?? String);
    }
  };
  return { fLoader, pLoader: resolve ? pLoader : plain.pLoader } as Pick<
    Plain,
    "pLoader" | "fLoader"
  >;
}
