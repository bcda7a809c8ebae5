/**
 * The loaders through which hls.js reads from the tree. What the engine does not know or cannot get
 * is read from the CDN by hls.js's own loader.
 */
import type { Descriptor } from "@espalier/client";
import { Samples, patienceMs, watchdogMs } from "@espalier/client/internal";
import type { FragmentLoaderContext, HlsConfig, Loader, LoaderContext } from "hls.js";
import type { Listed } from "./matcher.js";
import { PlaylistLoader } from "./playlist_loader.js";
import { TreeLoader, type Asking, type Tree } from "./tree_loader.js";

/** How long the CDN has for a fragment that came too slowly from peers, before its rate is judged. */
const CDN_PATIENCE_MS = 600;

type PlainLoader = new (config: HlsConfig) => Loader<LoaderContext>;

class FragmentLoader extends TreeLoader {
  private listed: Listed | undefined;
  private isPart = false;
  private samples: Samples | undefined;
  private waiting: AbortController | undefined;
  private asking: Asking | undefined;
  private watching: ReturnType<typeof setInterval> | undefined;

  protected begin(context: LoaderContext): void {
    const { playlists, recognition, numbers } = this.tree;
    const { url, rangeStart = 0, rangeEnd } = context;
    const { frag, part } = context as FragmentLoaderContext;
    const { type, level, programDateTime } = frag;
    const sequence = frag.sn === "initSegment" ? undefined : numbers[type].atOrigin(frag.sn);
    this.listed = playlists.listed(`${type}/${level}`, url, rangeStart, sequence);
    const length = rangeEnd ? rangeEnd - rangeStart : undefined;
    const address = this.listed?.uri ?? url;
    this.isPart = Boolean(part);
    const segment = { sn: sequence ?? ("initSegment" as const), programDateTime };
    const find = () =>
      recognition.object(address, rangeStart, length, segment, this.listed, this.isPart);
    const take = (descriptor: Descriptor | undefined) => {
      this.#take(descriptor, address, (part ?? frag).start);
    };
    const found = find();
    if (found || this.#timeForSigner() <= 0) take(found);
    else this.wait(find, () => performance.now() + this.#timeForSigner(), take);
  }

  /**
   * Returns how long the fragment can wait to be signed, in ms. A player may see each segment in the
   * CDN's playlist just before the signer does.
   */
  #timeForSigner(): number {
    const { recognition, rate, isThere } = this.tree;
    const { listed, bufferMs, hasLower } = this;
    const before = listed && !this.isPart && isThere() && recognition.before(listed);
    const waitedMs = performance.now() - this.stats.loading.start;
    return before ? patienceMs(before, { rate, bufferMs, waitedMs, hasLower }) : 0;
  }

  private get bufferMs(): number {
    return (this.tree.hls?.mainForwardBufferInfo?.len ?? 0) * 1_000;
  }

  /** Whether the player could switch to a lower rendition. */
  private get hasLower(): boolean {
    const { hls } = this.tree;
    return hls?.autoLevelEnabled === true && hls.loadLevel > hls.minAutoLevel;
  }

  /** Takes the fragment that begins at `start` from the tree if possible, and else from the CDN. */
  #take(descriptor: Descriptor | undefined, address: string, start: number): void {
    const { library, playlists, rate, recognition } = this.tree;
    const isNew = descriptor && !playlists.isOutdated(descriptor.key);
    const probes = descriptor && rate.isWorthAProbe(library.better(descriptor.key));
    if (!isNew || probes || !library.want(descriptor.key, this.#timeUntil(start))) {
      this.#readFragment();
      return;
    }
    if (this.listed && recognition.needsSamples(address, descriptor)) {
      this.samples = new Samples(descriptor, (init) => this.tree.request(address, init));
      void this.samples.done.then((bytes) => {
        this.tree.plain(bytes);
        library.tell();
      });
    }
    this.#follow(descriptor);
  }

  /** Returns how long it takes until the player reaches a position, in ms. */
  #timeUntil(start: number): number | undefined {
    const media = this.tree.hls?.media;
    if (!media || media.paused || media.buffered.length === 0) return undefined;
    return ((start - media.currentTime) * 1_000) / (media.playbackRate || 1);
  }

  /** Waits for an object in the tree, and reports its progress to hls.js. */
  #follow({ key, length, durationMs }: Descriptor): void {
    const { library, rate } = this.tree;
    const { stats } = this;
    // Since when the present source has had time for the fragment, and what was there before.
    let since = { at: performance.now(), had: library.loaded(key), isCdn: false };
    stats.total = length;
    let moved = performance.now();
    const look = () => {
      const loaded = library.loaded(key);
      if (loaded > stats.loaded) {
        moved = performance.now();
        stats.loaded = loaded;
        stats.loading.first ||= moved;
      }
      return this.samples?.haveArrived === false ? undefined : library.body(key);
    };
    const deadline = () => moved + watchdogMs(this.isPart);
    const slow = () => {
      const came = stats.loaded - since.had;
      const waited = performance.now() - since.at;
      // While nothing arrives, the parent may have failed and another source may be on its way.
      const patience = since.isCdn ? CDN_PATIENCE_MS : came > 0 ? durationMs / 2 : durationMs;
      // A part is usually complete before its rate can be judged.
      if (waited < Math.max(patience, this.isPart ? watchdogMs(true) : 0)) return undefined;
      // Requests to the CDN take time to begin, so what the line is known to carry counts too.
      const line = since.isCdn ? (rate.bps ?? 0) / 8_000 : 0;
      if (!this.#isTooSlow(length, Math.max(came / waited, line), durationMs)) return undefined;
      if (since.isCdn || this.isPart) return (came * 8_000) / waited;
      // Slow peers are no reason for a lower rendition. Only a slow line is.
      since = { at: performance.now(), had: stats.loaded, isCdn: true };
      library.want(key, 0);
      return undefined;
    };
    this.wait(
      look,
      // A viewer that has left the tree receives nothing from it.
      () => (library.mayCome(key) && slow() === undefined ? deadline() : 0),
      (body) => {
        const bps = body ? undefined : slow();
        if (this.samples?.lacksRanges)
          this.tree.recognition.giveUp(this.listed?.discontinuity ?? 0);
        this.samples?.cancel();
        if (body && this.samples?.confirm(body) !== false)
          this.succeed(body, rate.timeFor(length, durationMs, moved - since.at));
        else if (bps === undefined) this.#readFragment();
        else {
          this.#preferLesser(bps);
          this.giveUp();
        }
      },
    );
  }

  /**
   * Returns whether a fragment that arrives with so many bytes per ms is too slow, and the player
   * could switch to a lower rendition. A fragment is too slow if the rest of it would need more than
   * half of the time that the buffer lasts.
   *
   * hls.js makes such a check itself, but never abandons a fragment for the lowest rendition.
   */
  #isTooSlow(length: number, pace: number, durationMs: number): boolean {
    const { bufferMs: left, hasLower, stats } = this;
    return hasLower && left < durationMs * 2.5 && length - stats.loaded > (pace * left) / 2;
  }

  #preferLesser(bps: number): void {
    const { hls } = this.tree;
    const least = hls?.levels[hls.minAutoLevel]?.maxBitrate ?? 0;
    if (hls) hls.bandwidthEstimate = Math.max(bps, least);
  }

  /**
   * Abandons a fragment that hls.js's own loader reads too slowly. It shares the line with the tree,
   * which goes on sending a rendition that the line may not carry.
   */
  #watchPlainRead(durationMs: number): void {
    const { stats } = this;
    const start = performance.now();
    this.watching = setInterval(() => {
      const waited = performance.now() - start;
      const pace = stats.loaded / waited;
      const isJudged = waited >= durationMs && this.tree.isThere();
      // A response need not say how long it is.
      const length = stats.total || (this.#bitrate() * durationMs) / 8_000;
      if (!isJudged || !this.#isTooSlow(length, pace, durationMs)) return;
      this.#preferLesser(pace * 8_000);
      this.abort();
    }, CDN_PATIENCE_MS);
  }

  /** Returns the rate of the rendition that the player loads, in bit/s. */
  #bitrate(): number {
    const { hls } = this.tree;
    return hls?.levels[hls.loadLevel]?.maxBitrate ?? 0;
  }

  #readFragment(): void {
    const { context } = this;
    const uri = this.listed?.uri ?? context?.url ?? "";
    const waiting = (this.waiting = new AbortController());
    const asking = this.tree.ask(uri, waiting.signal, this.isPart);
    const read = (asking: Asking) => {
      this.cancel = undefined;
      if (this.context !== context || waiting.signal.aborted) {
        asking(undefined);
        return;
      }
      this.asking = asking;
      this.#readNow();
    };
    if (typeof asking === "function") {
      read(asking);
      return;
    }
    this.cancel = () => {
      waiting.abort();
      this.cancel = undefined;
    };
    asking.then(read, () => undefined);
  }

  protected ended(answered: boolean | undefined): void {
    clearInterval(this.watching);
    this.samples?.cancel();
    this.waiting?.abort();
    this.asking?.(answered, answered === false ? this.getResponseHeader("Retry-After") : null);
    this.asking = undefined;
  }

  #readNow(): void {
    const { frag } = this.context as FragmentLoaderContext;
    if (!this.isPart && frag.duration > 0) this.#watchPlainRead(frag.duration * 1_000);
    this.readPlainly(({ data }) => {
      const { loaded, loading } = this.stats;
      this.tree.plain(loaded);
      this.tree.rate.measured(loaded, loading.end - loading.first);
      const isWhole = data instanceof ArrayBuffer && data.byteLength === loaded;
      if (this.listed && isWhole && !this.isPart) this.tree.recognition.came(this.listed, data);
      return data;
    }, this.listed?.uri);
  }
}

/** Returns the loaders of one player. `plain` are those that read from the CDN. */
export function loaders(
  tree: Tree,
  plain: Pick<HlsConfig, "loader"> & Partial<Pick<HlsConfig, "pLoader" | "fLoader">>,
): Pick<HlsConfig, "pLoader" | "fLoader"> {
  const PlainPlaylists = (plain.pLoader as PlainLoader | undefined) ?? plain.loader;
  const PlainFragments = (plain.fLoader as PlainLoader | undefined) ?? plain.loader;
  class Playlists extends PlaylistLoader {
    constructor(config: HlsConfig) {
      super(tree, new PlainPlaylists(config));
    }
  }
  class Fragments extends FragmentLoader {
    constructor(config: HlsConfig) {
      super(tree, new PlainFragments(config));
    }
  }
  return {
    pLoader: Playlists as unknown as NonNullable<HlsConfig["pLoader"]>,
    fLoader: Fragments as unknown as NonNullable<HlsConfig["fLoader"]>,
  };
}
