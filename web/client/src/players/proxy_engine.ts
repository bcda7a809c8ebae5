/**
 * The core of the script and of the hls.js adapter. It decides for each request of a player whether verified
 * bytes answer it, or the player's CDN. Pure; times are in ms.
 *
 * Its shell, `Supply`, passes events to {@link ProxyEngine.handle}, calls {@link ProxyEngine.tend} afterwards
 * and at each timeout, and executes the commands. The native viewer has an engine of the same shape, and both
 * run `proto/conformance/proxy.json`.
 */
import { lastOf } from "../compat/arrays.js";
import { PARTS } from "../constants/model/ids.js";
import type { Publication } from "../engine/types.js";
import { isInParts } from "../media/object.js";
import { fits, placeOfUrl } from "../media/place.js";
import type { MasterTrack } from "../media/statement.js";
import type { Command, Context, PlayerRequest } from "./context.js";
import { Delivery, type Outcome } from "./delivery.js";
import { Matcher, type Evidence, type Requested } from "./matcher.js";
import { Rate } from "./rate.js";
import { Reception, type Rendition } from "./reception.js";
import { STARTING_MS, isEarly } from "./time_shift.js";
import { Tracks } from "./tracks.js";
import { Urls } from "./urls.js";
import { Participation } from "../membership/participation.js";

/** How often a delivery looks at the player's deadline. A request that is held looks twice as often. */
const GLANCE_MS = 100;
/** How many requests from before the viewer joined show what the player plays. */
const RECENT = 16;
/** How long a request waits for the session and its track while the origin is full. */
const HOLD_MS = 3_000;

export type OfKind = Pick<MasterTrack, "kind">;

export type Event =
  /** Without a track, the request is held until the relay engine receives one, or has reached its position. */
  | readonly ["request", PlayerRequest, MasterTrack | undefined, (Rendition | undefined)?]
  | readonly ["abandoned" | "refused", PlayerRequest]
  /** There are no samples if the CDN ignores `Range`. */
  | readonly ["sampled", PlayerRequest, readonly Uint8Array[] | undefined]
  | readonly ["completed", PlayerRequest, isComplete: boolean]
  /** The player has downloaded so many bytes in so much time. */
  | readonly ["downloaded", bytes: number, ms: number]
  /** A response of the CDN is being hashed, and will be `observed`. */
  | readonly ["hashing", Requested]
  | readonly ["observed", OfKind, Evidence]
  | readonly ["listed", MasterTrack, string[][]]
  | readonly ["published", Publication]
  | readonly ["joined"]
  /** The page has named another channel. */
  | readonly ["changed"];

/** An open request. It is held until it has a delivery. */
interface Exchange {
  readonly beganAt: number;
  readonly rendition: Rendition | undefined;
  glanceAt: number;
  track?: MasterTrack;
  delivery?: Delivery;
  isSought?: boolean;
}

/** What became of a request that went to the CDN. */
export interface Passed {
  readonly track: MasterTrack;
  readonly delivery: Delivery;
  /** Whether the player had not begun to play. */
  readonly isStarting: boolean;
  endedAt: number;
}

export class ProxyEngine {
  readonly urls = new Urls();
  reception: Reception;
  participation = new Participation();
  /** What is known of each request that had a delivery. */
  readonly passed = new WeakMap<PlayerRequest, Passed>();
  readonly #context: Context;
  readonly #rate = new Rate();
  readonly #matchers = new Map<MasterTrack["kind"], Matcher>();
  readonly #exchanges = new Map<PlayerRequest, Exchange>();
  /** Each track's last request that went to the CDN, until the relay engine has been told its object. */
  readonly #atCdn = new Map<string, PlayerRequest>();
  /** The indices of the player's tracks that the relay engine has begun to receive. */
  readonly #begun = new Set<number>();
  readonly #hashing = new Set<Requested>();
  #chunkAt = 0;
  #hasHeldInVain = false;
  /** The counters of the last relay engine that has had the master header. Each session has a new one. */
  #masterOf: object | undefined;
  #hasNewMaster = false;
  #recent: [url: string, rendition: Rendition | undefined][] = [];

  constructor(viewer: Context["viewer"], admission: Context["admission"]) {
    this.#context = { now: 0, commands: [], viewer, admission };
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
    this.#recent = [...this.#recent.slice(1 - RECENT), [request.url, rendition]];
    const track = reception.follow(participation, request.url, rendition);
    for (const [kind, matcher] of this.#matchers)
      if (kind === (track?.kind ?? kind)) matcher.requested(request);
    for (const index of this.#begun)
      if (!reception.demand.tracks.some((wanted) => wanted.index === index))
        this.#begun.delete(index);
    return this.#context.viewer.counters && track;
  }

  /** Whether a request with this result of {@link requested} should be held. */
  awaits(track: MasterTrack | undefined): boolean {
    const { viewer, admission } = this.#context;
    if (this.reception.sharesShifted) return !!track || this.reception.demand.tracks.length === 0;
    if (this.#hasHeldInVain || !viewer.counters) return false;
    if (!track) return admission.isNewcomer;
    return admission.sparesCdn && this.reception.flows(track) && !this.#begun.has(track.index);
  }

  handle(event: Event, now: number): void {
    this.#context.now = now;
    const delivery = this.#exchanges.get(event[1] as PlayerRequest)?.delivery;
    switch (event[0]) {
      case "request": {
        const [, request, track, rendition] = event;
        const exchange = { beganAt: now, rendition, glanceAt: now };
        this.#exchanges.set(request, exchange);
        if (track) this.#deliver(request, exchange, track);
        break;
      }
      case "abandoned":
        this.#exchanges.delete(event[1]);
        break;
      case "refused":
        delivery?.refuse();
        break;
      case "sampled":
        delivery?.sampled(event[2]);
        break;
      case "completed":
        if (delivery) this.#end(event[1], event[2] ? "end" : "cdn");
        break;
      case "downloaded":
        this.#rate.downloaded(event[1], event[2], now, this.tracks.hasParts);
        this.reception.measured(this.has("isProving"));
        break;
      case "hashing":
        this.#hashing.add(event[1]);
        break;
      case "observed":
        this.#hashing.delete(event[2].request);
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
        this.#begun.clear();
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
    for (const [request, exchange] of this.#exchanges) {
      const isDue = now >= exchange.glanceAt;
      if (isDue) {
        exchange.glanceAt = now + GLANCE_MS / (exchange.delivery ? 1 : 2);
        if (exchange.delivery || this.#holds(request, exchange))
          this.#order(["reply", request, { type: "wait" }]);
      }
      this.#step(request, exchange);
    }
    this.#weigh();
    reception.tend(this.participation);
    return this.#context.commands.splice(0);
  }

  /** When to call {@link tend} without an event, or Infinity. */
  get timeout(): number {
    return Math.min(
      this.reception.doubtAt,
      ...[...this.#exchanges.values()].map(({ glanceAt }) => glanceAt),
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
      this.#begun.add(publication.descriptor.key.track % PARTS);
    } else if (type === "bypass") {
      this.reception.bypassed[publication.active ? "add" : "delete"](
        publication.track.replace("-parts", ""),
      );
    } else if (type === "header" && publication.header.type === "master") {
      this.tracks.master = publication.header;
      this.#masterOf = viewer.counters;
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

  /** Returns whether a request is held on. Otherwise it gets a delivery, or goes to the CDN. */
  #holds(request: PlayerRequest, exchange: Exchange): boolean {
    const { tracks, reception } = this;
    const { now, viewer } = this.#context;
    const track = reception.follow(this.participation, request.url, exchange.rendition);
    const waited = now - exchange.beganAt;
    this.#hasHeldInVain ||= waited > HOLD_MS && !reception.sharesShifted;
    if (
      track &&
      reception.sharesShifted &&
      !exchange.isSought &&
      this.#masterOf === viewer.counters
    ) {
      exchange.isSought = true;
      this.#order(["seeks", placeOfUrl(track.index, request.url, request.range)]);
    }
    const waits = reception.sharesShifted
      ? this.#waits(track, request, waited)
      : this.awaits(track);
    // A search that has just ended has yet to be followed.
    const isUnknown =
      !track && tracks.master && (exchange.rendition ?? (waited > 0 && !reception.isSearching));
    if (waits && !isUnknown) return true;
    if (track) this.#deliver(request, exchange, track);
    else this.#end(request, "cdn");
    return false;
  }

  /** Whether a time-shifted request goes on waiting. */
  #waits(track: MasterTrack | undefined, request: PlayerRequest, waited: number): boolean {
    if (this.#isStarting(request)) return false;
    const isDescribed = !!track && this.#describes(track, request);
    if (this.reception.shift.awaitsDescriptor(isDescribed, this.#context.now)) return true;
    // The last response may show that the recording was replaced.
    if (isDescribed && this.#hashing.size > 0) return true;
    if (!isDescribed || track.kind !== "variant") return false;
    // A player that notices the wait would choose a lower rendition.
    const { lower, better } = this.tracks.rung(track);
    const mayPace = request.isTimeReported ?? (lower ?? better) === undefined;
    return mayPace && isEarly(request.deadline(), waited, this.participation.segmentMs);
  }

  #isStarting({ deadline }: PlayerRequest): boolean {
    return deadline() < STARTING_MS && !this.#context.admission.sparesCdn;
  }

  #describes(track: MasterTrack, { url, range }: Requested): boolean {
    const place = placeOfUrl(track.index, url, range);
    return this.tracks.objects(track).some((object) => fits(place, object));
  }

  #deliver(request: PlayerRequest, exchange: Exchange, track: MasterTrack): void {
    const { tracks, reception } = this;
    const { now } = this.#context;
    const isShifted = reception.shift.isActive;
    const isStarting = this.#isStarting(request);
    const pulls = isShifted && !isStarting && this.#describes(track, request);
    const delivery = new Delivery(this.#context, request, {
      isShifted,
      matcher: this.#matcher(track),
      rate: this.#rate,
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
    Object.assign(exchange, { track, delivery, glanceAt: now + GLANCE_MS });
    this.passed.set(request, { track, delivery, isStarting, endedAt: now });
    if (!isShifted) this.#locate(track, request, delivery);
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

  #step(request: PlayerRequest, { track, delivery }: Exchange): void {
    const { now, admission } = this.#context;
    const passed = this.passed.get(request);
    if (!track || !delivery || !passed || delivery.outcome) return;
    passed.endedAt = now;
    const outcome = (delivery.outcome = delivery.step());
    if (!outcome) {
      if (admission.sparesCdn && delivery.match.verdict === "serve") this.participation.begin(now);
      return;
    }
    this.#learn(track, request, delivery, outcome);
    const { sent, tail, match } = delivery;
    // Only the rest of a late segment is fetched, because the connection has no room for bytes twice.
    if (outcome === "late" && sent > 0)
      this.#order(["complete", request, { sent, tail, total: match.object?.length ?? 0 }]);
    else this.#end(request, outcome === "end" ? outcome : "cdn");
  }

  #end(request: PlayerRequest, type: "end" | "cdn"): void {
    this.#exchanges.delete(request);
    this.#order(["reply", request, { type }]);
  }

  #learn(
    track: MasterTrack,
    request: PlayerRequest,
    { match, sent }: Delivery,
    how: Outcome,
  ): void {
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
      participation.linger(now + request.deadline());
    if (how === "end") {
      this.#taken(track, request.url);
      return;
    }
    this.#atCdn.set(track.name, request);
    // A whole segment from the CDN cannot be compared with parts.
    if (verdict === "cdn" && !isActive && participation.hasFoundNothing(now))
      this.#order(["whole"]);
    if (!tracks.hasParts) reception.doubt(track, participation.segmentMs);
  }
}
