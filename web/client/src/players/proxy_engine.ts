/**
 * The core of the script and of the hls.js adapter. It decides for each request of a player whether verified
 * bytes answer it, or the player's CDN. Pure; times are in ms.
 *
 * Its shell, `Supply`, passes events to {@link ProxyEngine.handle}, calls {@link ProxyEngine.tend} afterwards
 * and at each timeout, and executes the commands. The engine looks at what the relay engine holds, but never at the
 * player or the clock. The native viewer has the same rules, and both run `proto/conformance/proxy.json`.
 */
import { lastOf } from "../compat/arrays.js";
import { PARTS } from "../constants/model/ids.js";
import { GLANCE } from "../constants/proxy/patience.js";
import { LIVE_SEGMENTS } from "../constants/proxy/time_shift.js";
import type { Publication } from "../engine/types.js";
import { isInParts } from "../media/object.js";
import type { MasterTrack } from "../media/statement.js";
import { Participation } from "../membership/participation.js";
import type { Command, Context, PlayerRequest } from "./context.js";
import { Delivery, type Outcome } from "./delivery.js";
import { abandonsAt, type Progress } from "./downlink.js";
import { bufferOf, isStarting, spareOf, type Exchange } from "./exchange.js";
import { Hold } from "./hold.js";
import { Matcher, type Evidence, type Requested } from "./matcher.js";
import { Rate } from "./rate.js";
import { Reception, type Rendition } from "./reception.js";
import { Tracks } from "./tracks.js";
import { Urls } from "./urls.js";

/** How many requests from before the viewer joined show what the player plays. */
const RECENT = 16;
/** How much later the downloads of a starting player are shared, so that its first frame comes first. */
const FIRST_FRAME = 500;
/** The time of a shorter download is mostly latency. */
const TELLING_BYTES = 1 << 18;
/** How a CDN says that it does not have a file for this viewer. */
const REFUSALS = [401, 403, 404, 410];

export type OfKind = Pick<MasterTrack, "kind">;

export type Event =
  /** The track is the result of {@link ProxyEngine.requested}. */
  | readonly [
      "request",
      PlayerRequest,
      bufferMs: number,
      MasterTrack | undefined,
      (Rendition | undefined)?,
    ]
  /** The player needs the response within this time. Without such news, the engine assumes that it plays on. */
  | readonly ["buffer", PlayerRequest, bufferMs: number]
  | readonly ["abandoned" | "refused", PlayerRequest]
  /** There are no samples if the CDN ignores `Range`. */
  | readonly ["sampled", PlayerRequest, readonly Uint8Array[] | undefined]
  | readonly ["completed", PlayerRequest, isComplete: boolean]
  /** The player has downloaded so many bytes of video in `ms`, of which `bodyMs` were for the body. */
  | readonly ["downloaded", bytes: number, ms: number, bodyMs: number]
  /** A response of the CDN is being hashed, and will be `observed`. */
  | readonly ["hashing", Requested]
  | readonly ["observed", OfKind, Evidence]
  | readonly ["listed", MasterTrack, string[][]]
  | readonly ["published", Publication]
  | readonly ["joined"]
  /** The page has named another channel. */
  | readonly ["changed"];

/** What the shell does with a response of the CDN. */
export interface Uses {
  /** Hash it as evidence about this track. */
  readonly hashedFor?: OfKind | undefined;
  /** Pass it to the relay engine after this time. */
  readonly sharedAfter?: number | undefined;
}

export class ProxyEngine {
  readonly urls = new Urls();
  reception: Reception;
  readonly participation = new Participation();
  readonly #context: Context;
  readonly #rate = new Rate();
  readonly #matchers = new Map<MasterTrack["kind"], Matcher>();
  readonly #hold: Hold;
  /** All requests, and those that are not answered yet. */
  readonly #exchanges = new WeakMap<PlayerRequest, Exchange>();
  readonly #open = new Set<Exchange>();
  /** Each track's last request that went to the CDN, until the relay engine has been told its object. */
  readonly #atCdn = new Map<string, PlayerRequest>();
  #chunkAt = 0;
  /** How far the last request was behind the end of the player's playlist. */
  #behind = 0;
  #hasNewMaster = false;
  #recent: [url: string, rendition: Rendition | undefined][] = [];

  /** See {@link Participation.waited} for `tolerance`. */
  constructor(
    viewer: Context["viewer"],
    admission: Context["admission"],
    private readonly tolerance = 1,
  ) {
    this.#context = { now: 0, commands: [], viewer, admission };
    this.#hold = new Hold(this.#context);
    this.reception = this.#newReception();
  }

  #newReception(): Reception {
    return new Reception(this.#context, new Tracks(this.#context, this.urls), this.#rate);
  }

  get tracks(): Tracks {
    return this.reception.tracks;
  }

  /** The last segment of any stream that the page has requested. */
  get lastUrl(): string {
    return lastOf(this.#recent)?.[0] ?? "";
  }

  /** Whether the player has made so few requests that their responses are kept as evidence before it joins. */
  get isNew(): boolean {
    return this.#recent.length < RECENT;
  }

  /** Whether a matcher has found this out about the viewer's CDN. */
  has(finding: "isMarked" | "staysOut" | "isProving" | "lacksRanges" | "cannotSample"): boolean {
    return [...this.#matchers.values()].some((matcher) => matcher[finding]);
  }

  /** What the viewer adds to the audience's proof that the stream is unmarked. */
  get equalSegments(): number {
    return this.#matchers.get("variant")?.equalSegments ?? 0;
  }

  /** Returns the URL at which the player would request a signed object. */
  ownUrl(url: string): string {
    const proven = [...this.#matchers.values()].map((matcher) => matcher.ownUrl(url));
    return proven.find(Boolean) ?? this.urls.like(url, this.lastUrl);
  }

  /** Whether the relay engine should try an object's signed URL, after this status at the player's. */
  fallsBack(url: string, ownUrl: string, status: number): boolean {
    return ownUrl !== url && REFUSALS.includes(status);
  }

  /**
   * Notes a request for a segment that is so many ms `behind` the end of the player's playlist, and follows its
   * track. Returns it if the tree may have the bytes.
   */
  requested(
    request: Requested,
    rendition: Rendition | undefined,
    behind: number,
    now: number,
  ): MasterTrack | undefined {
    const { reception, participation } = this;
    this.#context.now = participation.requestedAt = now;
    reception.position(behind, participation.segmentMs);
    if (!isNaN(behind)) this.#behind = Math.min(behind, participation.segmentMs * LIVE_SEGMENTS);
    this.#recent = [...this.#recent.slice(1 - RECENT), [request.url, rendition]];
    const track = reception.follow(participation, request.url, rendition);
    for (const [kind, matcher] of this.#matchers)
      if (kind === (track?.kind ?? kind)) matcher.requested(request);
    const { begun } = this.#hold;
    for (const index of begun)
      if (!reception.demand.tracks.some((wanted) => wanted.index === index)) begun.delete(index);
    return this.#context.viewer.counters && track;
  }

  /** Whether a request with this result of {@link requested} should be held. */
  awaits(track: MasterTrack | undefined, spareMs = 0): boolean {
    return this.#hold.awaits(this.reception, track, spareMs);
  }

  /** Returns the bandwidth that the player should assume, if it should give a request up for its lowest rendition. */
  abandons(request: PlayerRequest, progress: Progress): number | undefined {
    const wasReceiving = this.#exchanges.get(request)?.wasReceiving;
    return wasReceiving && this.reception.pause === "narrow" ? abandonsAt(progress) : undefined;
  }

  /** Learns from the CDN's response to a request, whose body took `bodyMs`. */
  fetched(request: PlayerRequest, bytes: number, bodyMs: number, now: number): Uses {
    const exchange = this.#exchanges.get(request);
    if (!exchange?.track || !exchange.delivery) return {};
    const { track, delivery, endedAt, wasStarting } = exchange;
    this.#judgeLoad(exchange, now);
    if (track.kind === "variant") this.handle(["downloaded", bytes, now - endedAt, bodyMs], now);
    const { sharesShifted, isUnread } = this.reception;
    const isEvidence = !delivery.isSettled && (sharesShifted || !isUnread);
    const delay = wasStarting ? FIRST_FRAME : 0;
    return {
      hashedFor: isEvidence ? track : undefined,
      sharedAfter: this.reception.pause ? undefined : delay,
    };
  }

  handle(event: Event, now: number): void {
    this.#context.now = now;
    const known = this.#exchanges.get(event[1] as PlayerRequest);
    const exchange = known && this.#open.has(known) ? known : undefined;
    const delivery = exchange?.delivery;
    switch (event[0]) {
      case "request":
        this.#begin(event[1], event[2], event[3], event[4]);
        break;
      case "buffer":
        if (exchange) exchange.neededAt = now + event[2];
        break;
      case "abandoned":
        if (exchange) this.#open.delete(exchange);
        break;
      case "refused":
        delivery?.refuse();
        break;
      case "sampled":
        delivery?.sampled(event[2]);
        break;
      case "completed":
        if (exchange) this.#end(exchange, event[2] ? "end" : "cdn");
        break;
      case "downloaded":
        this.#measure(event[1], event[2], event[3]);
        break;
      case "hashing":
        this.#hold.hashing.add(event[1]);
        break;
      case "observed":
        this.#hold.hashing.delete(event[2].request);
        this.#matcher(event[1]).observe(event[2]);
        break;
      case "listed":
        this.tracks.listed(event[1], event[2]);
        break;
      case "published":
        this.#take(event[1]);
        break;
      case "joined":
        this.reception.bypassed.clear();
        this.#hold.begun.clear();
        this.participation.begin(now);
        break;
      case "changed":
        this.#matchers.clear();
        this.reception = this.#newReception();
    }
  }

  /** Does all that the events and the time allow. Returns the commands, which must be executed in order. */
  tend(now: number): Command[] {
    const { reception } = this;
    this.#context.now = now;
    if (this.#hasNewMaster && reception.demand.tracks.length === 0)
      for (const [url, rendition] of this.#recent)
        reception.follow(this.participation, url, rendition);
    this.#hasNewMaster = false;
    this.#weigh();
    for (const exchange of this.#open) {
      this.#chooseWitness(exchange);
      if (now >= exchange.glanceAt) {
        exchange.glanceAt = now + GLANCE / (exchange.delivery ? 1 : 2);
        if (exchange.delivery || this.#holds(exchange))
          this.#order(["reply", exchange.request, { type: "wait" }]);
      }
      this.#step(exchange);
    }
    this.#weigh();
    reception.tend(this.participation);
    return this.#context.commands.splice(0);
  }

  /** When to call {@link tend} without an event, or Infinity. */
  get timeout(): number {
    return Math.min(
      this.reception.downlink.overdueAt,
      ...[...this.#open].map(({ glanceAt }) => glanceAt),
    );
  }

  #order(command: Command): void {
    this.#context.commands.push(command);
  }

  #take(publication: Publication): void {
    const { now, viewer } = this.#context;
    const { type } = publication;
    if (type === "chunk") {
      this.#chunkAt = now;
    } else if (type === "listed") {
      this.#hold.begun.add(publication.descriptor.key.track % PARTS);
    } else if (type === "bypass") {
      this.reception.bypassed[publication.active ? "add" : "delete"](
        publication.track.replace("-parts", ""),
      );
    } else if (type === "header" && publication.header.type === "master") {
      this.tracks.master = publication.header;
      this.#hold.masterOf = viewer.counters;
      this.#hasNewMaster = true;
    } else if (type === "header" && publication.header.type !== "master") {
      if (!isInParts(publication.header.track))
        this.participation.segmentMs = publication.header.targetMs;
      const { shift } = this.reception;
      shift.headed(publication.header.endSequence !== undefined);
      if (shift.hasEnded && !shift.isActive) this.participation.linger(now);
    }
  }

  /** Compares the player's own downloads with what is signed by now. */
  #weigh(): void {
    this.#matchers.get("variant")?.vouch(this.#context.viewer.isUnmarked);
    for (const track of this.reception.demand.tracks) {
      const objects = this.tracks.objects(track);
      const proven = this.#matcher(track).weigh(objects);
      if (proven) this.#taken(track, proven.url);
      const request = this.#atCdn.get(track.name);
      const object = request && this.#matcher(track).locate(request, objects);
      if (object && this.#atCdn.delete(track.name)) this.#order(["fetches", object.key]);
    }
  }

  #matcher({ kind }: OfKind): Matcher {
    const matcher = this.#matchers.get(kind) ?? new Matcher(this.urls);
    this.#matchers.set(kind, matcher);
    matcher.isShifted = this.reception.shift.isActive;
    return matcher;
  }

  #taken(track: MasterTrack, url: string): void {
    this.participation.taken(this.#context.now);
    this.tracks.taken(track, url);
  }

  #measure(bytes: number, ms: number, bodyMs: number): void {
    const { hasParts } = this.tracks;
    this.#rate.downloaded(bytes, ms, this.#context.now, hasParts);
    this.reception.measured(this.has("isProving"));
    if (bytes >= TELLING_BYTES) this.#order(["speed", (bytes * 8_000) / Math.max(1, ms)]);
    if (!hasParts) this.#order(["measured", bytes, Math.max(0, ms - bodyMs), bodyMs]);
  }

  #begin(
    request: PlayerRequest,
    bufferMs: number,
    track: MasterTrack | undefined,
    rendition: Rendition | undefined,
  ): void {
    const { now } = this.#context;
    const exchange: Exchange = {
      request,
      rendition,
      track,
      wasReceiving: !this.reception.pause,
      beganAt: now,
      neededAt: now + bufferMs,
      glanceAt: now,
      endedAt: now,
    };
    this.#exchanges.set(request, exchange);
    this.#open.add(exchange);
    if (track && !this.awaits(track, spareOf(exchange, now))) this.#deliver(exchange, track);
  }

  /** Lets the CDN answer a witness, as it does the requests of a starting player. */
  #chooseWitness(exchange: Exchange): void {
    const { shift, tracks } = this.reception;
    const { request } = exchange;
    if (!request.missesStart || !shift.isActive) return;
    const track = exchange.track ?? tracks.known(request.url)?.track;
    const object = track && tracks.described(track, request);
    if (track && shift.isWitness(request, track, !!object && !object.isUnread))
      exchange.neededAt = 0;
  }

  /** Returns whether a request is held on. Otherwise it gets a delivery, or goes to the CDN. */
  #holds(exchange: Exchange): boolean {
    const { reception, participation } = this;
    const track = reception.follow(participation, exchange.request.url, exchange.rendition);
    exchange.track = track;
    if (this.#hold.lasts(reception, exchange, participation.segmentMs)) return true;
    if (track) this.#deliver(exchange, track);
    else this.#end(exchange, "cdn");
    return false;
  }

  #deliver(exchange: Exchange, track: MasterTrack): void {
    const { tracks, reception } = this;
    const { request } = exchange;
    const isShifted = reception.shift.isActive;
    exchange.wasStarting = isStarting(exchange, this.#context);
    const pulls = isShifted && !exchange.wasStarting && !!tracks.described(track, request);
    exchange.glanceAt = this.#context.now + GLANCE;
    exchange.delivery = new Delivery(this.#context, request, {
      isShifted,
      matcher: this.#matcher(track),
      rung: tracks.rung(track),
      objects: () => tracks.objects(track),
      mayBeFirst: () =>
        !isShifted &&
        !tracks.hasParts &&
        reception.hasNeighbour &&
        tracks.behindMs(track, request) < 0,
      chunkAt: () => this.#chunkAt,
      flows: () => (pulls ? reception.sharesShifted : reception.flows(track)),
    });
    if (!isShifted) this.#locate(track, request, exchange.delivery);
  }

  #locate(track: MasterTrack, request: PlayerRequest, { match }: Delivery): void {
    if (track.kind !== "variant") return;
    const found = match.object ?? this.#matcher(track).locate(request, this.tracks.objects(track));
    const behind = this.tracks.behindMs(track, request, found);
    this.reception.locate(behind, !found && match.verdict !== "past" && !request.dateMs);
    // The player will reach what the viewer receives now.
    if (found?.isUnread || (match.verdict === "past" && behind > 0))
      this.participation.begin(this.#context.now);
  }

  #step(exchange: Exchange): void {
    const { now, admission, viewer } = this.#context;
    const { request, track, delivery } = exchange;
    if (!track || !delivery || delivery.outcome) return;
    const { sparesCdn } = admission;
    const { rung, isShifted } = delivery.source;
    exchange.endedAt = now;
    const outcome = (delivery.outcome = delivery.step({
      now,
      rung,
      sparesCdn,
      isShifted,
      rate: this.#rate,
      bufferMs: bufferOf(exchange, now),
      hidesWait: !!request.isTimeReported,
      lag: viewer.lag.worst,
    }));
    if (!outcome) {
      if (sparesCdn && delivery.match.verdict === "serve") this.participation.begin(now);
      return;
    }
    this.#learn(exchange, track, delivery, outcome);
    this.#judgeLoad(exchange, now);
    const { sent, tail, match } = delivery;
    // Only the rest of a late segment is fetched, because the connection has no room for bytes twice.
    if (outcome === "late" && sent > 0)
      this.#order(["complete", request, { sent, tail, total: match.object?.length ?? 0 }]);
    else this.#end(exchange, outcome === "tree" ? "end" : "cdn");
  }

  /** A page that lags must leave even while its player downloads by itself, because it serves children meanwhile. */
  #judgeLoad(exchange: Exchange, now: number): void {
    const { admission, viewer } = this.#context;
    // A player that cannot keep up asks late, for segments that are ready.
    const backlog = Math.max(0, this.#behind - bufferOf(exchange, now));
    const ms = now - exchange.beganAt + backlog;
    if (!admission.sparesCdn && !exchange.delivery?.source.isShifted)
      this.participation.waited(now, ms, viewer.lag.usual, this.tolerance);
  }

  #end(exchange: Exchange, type: "end" | "cdn"): void {
    this.#open.delete(exchange);
    this.#order(["reply", exchange.request, { type }]);
  }

  #learn(exchange: Exchange, track: MasterTrack, { match, sent }: Delivery, how: Outcome): void {
    const { request } = exchange;
    const { reception, tracks, participation } = this;
    const { object, verdict } = match;
    const { now } = this.#context;
    const objects = tracks.objects(track);
    if (reception.pause || reception.bypassed.has(track.name) || lastOf(objects)?.isUnread)
      participation.begin(now);
    else if (object && !this.#rate.isClimbing(tracks.rung(track), now) && reception.flows(track))
      participation.timed(now, sent || object.length, how === "late" || verdict === "wait");
    const { isActive, hasEnded } = reception.shift;
    if (!isActive && !hasEnded) participation.linger();
    else if (this.#matcher(track).locate(request, objects))
      participation.linger(now + bufferOf(exchange, now));
    if (how === "tree") {
      this.#taken(track, request.url);
      return;
    }
    this.#atCdn.set(track.name, request);
    // A whole segment from the CDN cannot be compared with parts.
    if (verdict === "cdn" && !isActive && participation.hasFoundNothing(now))
      this.#order(["whole"]);
    reception.watch(track, participation.segmentMs);
  }
}
