/**
 * The core of the script and of the hls.js adapter. It takes each request of a player with its deadline,
 * and answers with verified bytes or lets it go to the player's CDN. The viewer receives only the
 * rendition and the position that these requests are for.
 */
import type { Reply } from "../any/messages.js";
import { NO_TRACK, type Publication } from "../engine/types.js";
import { Espalier } from "../espalier.js";
import { isInParts } from "../media/object.js";
import type { Descriptor, MasterHeader, MasterTrack } from "../media/statement.js";
import type { EspalierOptions } from "../options.js";
import { Delivery, type Outcome, type PlayerRequest } from "./delivery.js";
import { Demand } from "./demand.js";
import { Matcher } from "./matcher.js";
import { equalTo } from "./objects.js";
import { Rate } from "./rate.js";
import { requestRange, sendRest } from "./requests.js";
import { Tracks } from "./tracks.js";
import { Urls } from "./urls.js";
import { Use } from "./use.js";

/** How often a delivery looks at the player's deadline, in ms. */
const GLANCE_MS = 100;
/** A player that requests segments further behind live, in ms, is not served from memory. */
const REACH_MS = 45_000;
/** How many requests from before the viewer joined show what the player plays. */
const RECENT = 16;

/** Finds a request's track, for a front end that knows the player's playlists. */
export type Rendition = (master: MasterHeader) => MasterTrack | undefined;

/** A request that was passed to {@link Supply.deliver}. */
export interface Pending {
  readonly cancel: () => void;
  /** Shows the CDN's response, whose body took `ms`. The bytes are read before this returns. */
  readonly fetched: (body: ArrayBuffer, ms: number, isRedirected: boolean) => void;
}

export class Supply {
  /** Keeps Vue from wrapping this in a proxy, also where it is reached through hls.js. */
  readonly [Symbol.toStringTag] = "Supply";
  readonly viewer: Espalier;
  readonly #urls = new Urls();
  tracks = this.#newTracks();
  use = new Use();
  /** The channel's URL, once a node has named it. */
  origin: string | undefined;
  /** The bytes of the stream that came from the CDN without the engine. */
  plainBytes = 0;
  /** Why the viewer receives nothing for now, although it has a session. */
  pause: "behind" | "narrow" | undefined;
  readonly #rate = new Rate();
  readonly #matchers = new Map<MasterTrack["kind"], Matcher>();
  readonly #steps = new Set<() => void>();
  /** The tracks whose statements are missing. */
  readonly #bypassed = new Set<string>();
  /** Each track's last request that went to the CDN, until the engine has been told its object. */
  readonly #atCdn = new Map<string, PlayerRequest>();
  /** Runs while the CDN is asked for a late segment. If that is slow too, the connection is. */
  #doubt: ReturnType<typeof setTimeout> | undefined;
  #isNarrow = false;
  #demand = new Demand();
  #recent: [url: string, rendition: Rendition | undefined][] = [];
  #received = [NO_TRACK];
  #isBehind = false;
  #hasParts = false;
  #isFedByPeers = false;

  constructor(
    options: EspalierOptions,
    /** Sends a request to the CDN with the player's headers and cookies. */
    private readonly send: (url: string, init: RequestInit) => Promise<Response>,
  ) {
    this.viewer = new Espalier({
      ...options,
      consent: "off",
      measure: options.measure !== false,
      tracks: this.#received,
      unread: true,
      request: (url, init) => this.#request(url, init),
      onPublication: (publication) => {
        this.#take(publication);
        options.onPublication?.(publication);
      },
      onAddressParts: (parts) => {
        this.#urls.ignore(parts);
        options.onAddressParts?.(parts);
      },
      onOrigin: (uri) => {
        this.origin = uri;
        options.onOrigin?.(uri);
      },
      onJoined: () => {
        this.#bypassed.clear();
        this.use.begin(performance.now());
        options.onJoined?.();
      },
    });
    this.viewer.followPlayer();
  }

  #newTracks(): Tracks {
    const request = (url: string): Promise<Response> => this.#request(url, {});
    return new Tracks(this.#urls, (index) => this.viewer.descriptors(index), request);
  }

  setChannel(channel: string): void {
    [this.tracks, this.#demand, this.#received] = [this.#newTracks(), new Demand(), []];
    this.#hasParts = this.#isBehind = false;
    this.#matchers.clear();
    this.viewer.setChannel(channel);
    this.#receive();
  }

  /** The last segment of any stream that the page has requested. */
  get lastUrl(): string {
    return this.#recent.at(-1)?.[0] ?? "";
  }

  /** Whether a matcher has found this out about the viewer's CDN. */
  has(finding: "isMarked" | "lacksRanges"): boolean {
    return [...this.#matchers.values()].some((matcher) => matcher[finding]);
  }

  /** The newest object of each of the player's tracks. */
  get #newest(): Descriptor[] {
    return this.#demand.tracks.flatMap((track) => this.tracks.objects(track).slice(-1));
  }

  /** Whether the signer reads none of the player's tracks, because nobody shares them. */
  get isUnread(): boolean {
    return this.#newest.length > 0 && this.#newest.every(({ isUnread }) => isUnread);
  }

  /** Whether a track is shared in whole segments, which cannot answer requests for parts. */
  get hasOnlySegments(): boolean {
    return this.#newest.some(({ key }) => !isInParts(key.track) && this.viewer.loaded(key) > 0);
  }

  #take(publication: Publication): void {
    const { type } = publication;
    if (type === "chunk") return;
    if (type === "complete") {
      this.#isFedByPeers = publication.from.cdnBytes === 0;
    } else if (type === "bypass") {
      this.#bypassed[publication.active ? "add" : "delete"](
        publication.track.replace("-parts", ""),
      );
    } else if (type === "header" && publication.header.type === "master") {
      this.tracks.master = publication.header;
      queueMicrotask(() => {
        if (this.#demand.tracks.length > 0) return;
        for (const [url, rendition] of this.#recent) this.#identify(url, rendition);
        this.#receive();
      });
    } else if (type === "header" && publication.header.type !== "master") {
      if (isInParts(publication.header.track)) this.#hasParts = true;
      else this.use.segmentMs = publication.header.targetMs;
    }
    // The engine is still at work, and more may follow.
    queueMicrotask(this.#look);
  }

  readonly #look = (): void => {
    for (const track of this.#demand.tracks) {
      const proven = this.#matcher(track).weigh(this.tracks.objects(track));
      if (proven) this.#taken(track, proven.url);
      const request = this.#atCdn.get(track.name);
      const object = request && this.#matcher(track).locate(request, this.tracks.objects(track));
      if (object && this.#atCdn.delete(track.name)) this.viewer.playerFetches(object.key);
    }
    if (this.has("isMarked") && this.viewer.counters) this.viewer.closeAsMarked();
    for (const step of this.#steps) step();
  };

  #matcher({ kind }: MasterTrack): Matcher {
    const matcher = this.#matchers.get(kind) ?? new Matcher(this.#urls);
    this.#matchers.set(kind, matcher);
    return matcher;
  }

  #taken(track: MasterTrack, url: string): void {
    this.use.taken(performance.now());
    this.tracks.taken(track, url);
  }

  /** Notes a request for a segment, and follows its track. Returns it if the tree may have the bytes. */
  requested(url: string, rendition?: Rendition): MasterTrack | undefined {
    this.#recent = [...this.#recent.slice(1 - RECENT), [url, rendition]];
    this.use.asked(performance.now());
    const track = this.#identify(url, rendition);
    this.#receive();
    return this.viewer.counters && track;
  }

  #identify(url: string, rendition: Rendition | undefined): MasterTrack | undefined {
    const [{ tracks, use }, now] = [this, performance.now()];
    const known = tracks.known(url);
    if (known?.isExact) use.matched(now);
    if (rendition) return this.#follow(tracks.master && rendition(tracks.master));
    if (known?.isExact) return this.#follow(known.track);
    if (!this.viewer.counters) return undefined;
    // While the player requests known names, similar ones belong to something else, such as a preview.
    const isLost = use.isLongAgo(use.matchedAt, now);
    const followed = this.#demand.tracks;
    void tracks.search(url).then((found) => {
      const isNew = followed.every(({ kind }) => kind !== found?.track.kind);
      if (found?.isExact || isLost || isNew) this.#follow(found?.track);
      this.#receive();
    });
    return followed.find(({ name }) => name === known?.track.name);
  }

  #follow(track: MasterTrack | undefined): MasterTrack | undefined {
    const now = performance.now();
    if (track && this.#demand.requested(track, this.use.segmentMs, now)) this.#rate.fell(now);
    return track;
  }

  /** Tells the engine what to receive. */
  #receive(): void {
    const { tracks } = this.#demand;
    // Downloads of parts take as long as the encoder does, so they do not show the bandwidth.
    const hasRoom = (track: MasterTrack): boolean =>
      this.#hasParts || this.#rate.hasRoom(this.tracks.rung(track), performance.now());
    // Until its bytes are proven equal, a viewer in the tree gets each segment twice.
    const isProving = tracks.some((track) => this.#matcher(track).isProving);
    const fitsTwice = (one: Descriptor): boolean => this.#rate.timeFor(one) < one.durationMs / 3;
    this.#isNarrow ||= !tracks.every(hasRoom) || (isProving && !this.#newest.every(fitsTwice));
    this.pause = this.#isBehind ? "behind" : this.#isNarrow ? "narrow" : undefined;
    const names = this.pause || tracks.length === 0 ? [NO_TRACK] : tracks.map(({ name }) => name);
    if (names.sort().join() !== this.#received.join())
      this.viewer.wantTracks((this.#received = names));
  }

  /** Answers a request for a track. The last reply is `end` or `cdn`, and none comes before this returns. */
  deliver(track: MasterTrack, request: PlayerRequest, reply: (reply: Reply) => void): Pending {
    const { viewer, tracks } = this;
    const source = {
      ...{ viewer, matcher: this.#matcher(track), rate: this.#rate, rung: tracks.rung(track) },
      objects: () => tracks.objects(track),
      flows: () => this.#flows(track),
    };
    const delivery = new Delivery(source, request, reply, performance.now());
    this.#locate(track, request, delivery);
    const stop = new AbortController();
    let endedAt = performance.now();
    const end = (type: "end" | "cdn"): void => {
      if (stop.signal.aborted) return;
      cancel();
      reply({ type });
    };
    const step = (): void => {
      if (!this.#steps.has(step)) return;
      const hadSamples = delivery.samples;
      const outcome = delivery.step((endedAt = performance.now()));
      if (!hadSamples) void delivery.samples?.done.then(this.count).then(step);
      if (!outcome) return;
      this.#steps.delete(step);
      this.#ended(track, request, delivery, outcome);
      if (outcome === "late") void this.#complete(request, delivery, reply, stop.signal).then(end);
      else end(outcome);
    };
    const timer = setInterval(() => {
      reply({ type: "wait" });
      step();
    }, GLANCE_MS);
    const cancel = (): void => {
      clearInterval(timer);
      stop.abort();
      delivery.samples?.cancel();
      this.#steps.delete(step);
    };
    this.#steps.add(step);
    queueMicrotask(step);
    const fetched: Pending["fetched"] = (body, ms, isRedirected) => {
      this.downloaded(body.byteLength, performance.now() - endedAt, ms, track.kind === "variant");
      const isSettled = delivery.match.verdict === "serve" || delivery.sent > 0;
      if (isSettled || this.isUnread) return;
      void equalTo(body).then((equals) => {
        source.matcher.observe({ request, isRedirected, equals });
        this.#look();
      });
    };
    return { cancel, fetched };
  }

  #flows({ name }: MasterTrack): boolean {
    return !!this.viewer.counters && this.#received.includes(name) && !this.#bypassed.has(name);
  }

  /** Stops receiving live while the player is further behind than the memory reaches. */
  #locate(track: MasterTrack, request: PlayerRequest, { match }: Delivery): void {
    if (track.kind !== "variant") return;
    const found = match.object ?? this.#matcher(track).locate(request, this.tracks.objects(track));
    const behind = this.tracks.behindMs(track, request, found);
    const reach = Math.min(REACH_MS, (this.viewer.memoryBytes * 8_000) / track.bandwidthBps);
    if (behind <= reach || found || match.verdict === "past" || request.dateMs)
      this.#isBehind = behind > reach;
    // The player will reach what the viewer receives now.
    if (found?.isUnread || (match.verdict === "past" && behind > 0))
      this.use.begin(performance.now());
    this.#receive();
  }

  #ended(
    track: MasterTrack,
    request: PlayerRequest,
    { match, sent }: Delivery,
    how: Outcome,
  ): void {
    const [{ object, verdict }, now, rung] = [match, performance.now(), this.tracks.rung(track)];
    const newest = this.tracks.objects(track).at(-1);
    if (this.pause || this.#bypassed.has(track.name) || newest?.isUnread) this.use.begin(now);
    else if (object && !this.#rate.isClimbing(rung, now) && this.#flows(track))
      this.use.timed(now, sent || object.length, how === "late" || verdict === "wait");
    if (how !== "end") this.#atCdn.set(track.name, request);
    queueMicrotask(this.#look);
    // A whole segment from the CDN cannot be compared with parts.
    if (verdict === "cdn" && this.use.hasFoundNothing(now)) this.viewer.takeParts(false);
    if (how === "late" && object) {
      clearTimeout(this.#doubt);
      this.#doubt = setTimeout(
        () => {
          this.#rate.fell(performance.now());
          this.#receive();
        },
        this.#rate.timeFor(object) + object.durationMs / 4,
      );
    }
    if (how !== "end") return;
    this.#taken(track, request.url);
    // What the engine has fetched may be in the browser's cache, and has shown the bandwidth.
    const length = this.#isFedByPeers ? this.#rate.probe(rung, now) : 0;
    if (length > 0 && this.has("lacksRanges")) this.#rate.isOutdated = true;
    else if (length > 0) this.#probe(track, request, Math.min(sent, length)).catch(() => undefined);
  }

  /** Fetches only the rest of a late segment, because the connection has no room for bytes twice. */
  async #complete(
    request: PlayerRequest,
    { sent, tail, match }: Delivery,
    reply: (reply: Reply) => void,
    signal: AbortSignal,
  ): Promise<"end" | "cdn"> {
    const [total, began] = [match.object?.length ?? 0, performance.now()];
    const rest = sent > 0 && sendRest(request, { sent, tail, total }, reply, signal);
    if (!rest || !(await rest.catch(() => false))) return "cdn";
    this.downloaded(total - sent, performance.now() - began, performance.now() - began, true);
    return "end";
  }

  async #probe(track: MasterTrack, request: PlayerRequest, length: number): Promise<void> {
    const answer = await requestRange(
      request,
      [0, length],
      AbortSignal.timeout(this.use.segmentMs),
    );
    const began = performance.now();
    this.#matcher(track).lacksRanges ||= !answer;
    const bytes = (await answer?.arrayBuffer())?.byteLength ?? 0;
    this.count(bytes);
    this.#rate.probed(bytes, performance.now() - began);
  }

  /** Records a download of the player that took `ms`, of which `bodyMs` were for the body. */
  downloaded(bytes: number, ms: number, bodyMs: number, isVariant: boolean): void {
    this.count(bytes);
    if (!isVariant) return;
    clearTimeout(this.#doubt);
    // Resuming at another moment would bring the segment that the player is loading.
    this.#isNarrow = false;
    this.#rate[this.#hasParts ? "atLeast" : "downloaded"](bytes, ms, performance.now());
    if (!this.#hasParts) this.viewer.playerMeasured(bytes, Math.max(0, ms - bodyMs), bodyMs);
    this.#receive();
  }

  readonly count = (bytes: number): void => {
    this.plainBytes += bytes;
    this.viewer.countPlain(bytes);
  };

  /** Fetches for the engine from the player's CDN, or else from the signer's. */
  async #request(url: string, init: RequestInit): Promise<Response> {
    const proven = [...this.#matchers.values()].map((matcher) => matcher.ownUrl(url)).find(Boolean);
    const own = proven ?? this.#urls.like(url, this.lastUrl);
    const began = performance.now();
    const answer = await this.send(own, init);
    const measure = ({ byteLength }: ArrayBuffer): void => {
      this.#rate.atLeast(byteLength, performance.now() - began, performance.now());
    };
    if (answer.ok && this.#demand.tracks.some((track) => this.tracks.rung(track).better))
      answer
        .clone()
        .arrayBuffer()
        .then(measure, () => undefined);
    return [401, 403, 404, 410].includes(answer.status) && own !== url
      ? this.send(url, init)
      : answer;
  }
}
