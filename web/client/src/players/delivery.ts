/**
 * Answers one request of the player with verified bytes, or lets it go to the CDN. Pure; times are in ms.
 *
 * An object that is not signed yet is awaited for as long as the player can wait. After that, the engine
 * has the deadline, and decides when to ask the CDN.
 */
import { lastOf } from "../compat/arrays.js";
import { isInParts } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import type { Context, PlayerRequest } from "./context.js";
import type { Match, Matcher } from "./matcher.js";
import { piecesOf } from "./objects.js";
import type { Rate, Rung } from "./rate.js";
import { Samples } from "./samples.js";

/** How much buffer must be left when the CDN is asked, apart from the time for the request. */
const RESERVE_MS = 500;
/**
 * How long a player may wait, in durations of the object. It takes the wait for a slow connection, so
 * there is less time if it could switch down. If the CDN has not helped by `late`, it is one.
 */
const LONGEST = { fixed: 2, adaptive: 0.6, late: 1 };
/** The shortest of these limits. Players request parts before they exist. */
const LEAST_LIMIT_MS = 1_000;
/** A collapsed connection first shows as a silence this much longer than usual. */
const SILENCE_MS = 300;
/** The request goes to the CDN if the engine makes no progress for this long. */
const WATCHDOG_MS = { part: 1_500, segment: 6_000, sparing: 20_000 };
/** A full CDN is probed so many times less often. An office can stay full, and its players must still climb. */
const RARER_PROBES = 30;
/** How many bytes must overlap where the CDN continues a response. */
const TAIL = 256;

/** What a delivery needs to know of the request's track. */
export interface Source {
  readonly matcher: Matcher;
  readonly rate: Rate;
  readonly rung: Rung;
  /** Behind live, the engine decides how much of the buffer to spend. */
  readonly isShifted: boolean;
  readonly objects: () => readonly Descriptor[];
  /** Whether the tree delivers the track. Otherwise only what is in memory can be served. */
  readonly flows: () => boolean;
  /** Whether the request is for a segment with which the signer may begin to read the track. */
  readonly mayBeFirst: () => boolean;
  /** When the last chunk of any object arrived. */
  readonly chunkAt: () => number;
}

/** `late` and `cdn` both leave the rest to the CDN. After `late`, the connection is in doubt. */
export type Outcome = "end" | "cdn" | "late";

export class Delivery {
  match: Match;
  outcome: Outcome | undefined;
  #samples: Samples | undefined;
  /** Whether the relay engine does not know the present piece. */
  #isRefused = false;
  /** How many bytes the player has got, and the last of them. */
  sent = 0;
  tail = new Uint8Array();
  /** The present piece: its number, how much of it has arrived and was sent, and since when. */
  #piece = { index: 0, loaded: -1, sent: 0, wantedAt: 0, movedAt: 0 };
  /** Since when the player waits for that piece, and until when it is busy with what was sent. */
  #since: number;
  #pacedUntil = 0;
  #longestSilence = 0;

  constructor(
    private readonly context: Context,
    private readonly request: PlayerRequest,
    private readonly source: Source,
  ) {
    this.#since = context.now;
    this.match = this.#match();
  }

  /** Whether the CDN's response for this request could prove nothing new. A recording may have been replaced. */
  get isSettled(): boolean {
    return !this.source.isShifted && (this.match.verdict === "serve" || this.sent > 0);
  }

  refuse(): void {
    this.#isRefused = true;
  }

  /** Takes the CDN's samples. There are none if it ignores `Range`. */
  sampled(bytes: readonly Uint8Array[] | undefined): void {
    this.source.matcher.lacksRanges ||= !bytes;
    if (this.#samples) this.#samples.bytes = bytes ?? [];
  }

  /** Whether the CDN is full, so that it would not help with a late object. */
  get #sparesCdn(): boolean {
    return this.context.admission.sparesCdn;
  }

  #match(): Match {
    const { matcher, objects, mayBeFirst } = this.source;
    const object = lastOf(objects());
    // The root fetches that segment for its children, so the CDN would send it twice to each viewer.
    if (object?.isUnread && mayBeFirst()) return { verdict: "wait", object };
    return matcher.match(this.request, objects());
  }

  /** Sends what has arrived. Called after each publication and regularly, until it has an outcome. */
  step(): Outcome | undefined {
    const { request, source } = this;
    const { now } = this.context;
    // The CDN has failed, which says nothing about its bytes. The player must see that in time.
    if (this.#samples?.bytes?.length === 0) return "cdn";
    if (this.match.verdict === "wait") this.match = this.#match();
    const { verdict, object } = this.match;
    const isNew = object && this.sent === 0 && this.#piece.loaded < 0;
    const rarity = this.#sparesCdn ? RARER_PROBES : 1;
    if (isNew && source.rate.needsProbe(source.rung, object.durationMs * rarity, now)) return "cdn";
    if (!object || verdict === "wait") return this.#waitAfter(object, now);
    // The signer has retracted the object, or has begun a new epoch.
    if (source.isShifted && !source.objects().includes(object)) return "cdn";
    const { known, areAll } = piecesOf(object, request.range, source.objects());
    if (verdict === "sample" && !(areAll && known[0] === object)) return "cdn";
    const total = areAll ? known.reduce((sum, { length }) => sum + length, 0) : undefined;
    for (const piece of known.slice(this.#piece.index)) {
      const outcome = this.#want(piece, now) ? this.#send(piece, total, now) : "cdn";
      if (outcome !== "end") return outcome;
      this.#isRefused = false;
      this.#piece = { ...this.#piece, index: this.#piece.index + 1, loaded: -1, sent: 0 };
      this.#since = now;
    }
    return areAll ? "end" : this.#waitAfter(lastOf(known), now);
  }

  #waitAfter(newest: Descriptor | undefined, now: number): "cdn" | undefined {
    if (!newest || !this.source.flows() || this.#hurries(newest, now)) return "cdn";
    return this.#timeLeft(newest, now) > 0 ? undefined : "cdn";
  }

  /** Whether a wait would keep the player from switching up, and the CDN has room. */
  #hurries(object: Descriptor, now: number): boolean {
    const { rate, rung } = this.source;
    if (this.#sparesCdn) return false;
    return !this.request.isTimeReported && !isPart(object) && rate.isClimbing(rung, now);
  }

  /** Tells the engine the deadline of a new piece. Returns whether the piece may still come. */
  #want(piece: Descriptor, now: number): boolean {
    const { rate, flows } = this.source;
    const { viewer, commands } = this.context;
    const [state, loaded] = [this.#piece, viewer.loaded(piece.key)];
    const isNew = state.loaded < 0;
    if (loaded > state.loaded) [state.loaded, state.movedAt] = [loaded, now];
    const isHeld = loaded === piece.length;
    if (
      piece.isUnread ||
      (!isHeld && (!flows() || this.#isRefused || viewer.isUnreadable(piece.key)))
    )
      return false;
    const [spares, kind] = [this.#sparesCdn, isPart(piece) ? "part" : "segment"] as const;
    if (!isNew) return now - state.movedAt < WATCHDOG_MS[spares ? "sparing" : kind];
    state.wantedAt = now;
    // The silence may have begun before the player asked.
    const isBegun = loaded > 0 && !isHeld && this.#isWatched(piece);
    if (isBegun) state.movedAt = this.source.chunkAt();
    if (this.match.verdict === "sample") {
      this.#samples = new Samples(piece.length, !!this.request.range);
      commands.push(["sample", this.request, this.#samples.ranges]);
    }
    // The engine allows for the time that the CDN needs, and finishes half a segment early to protect the
    // buffer. Neither may shorten a wait that is limited only for the sake of the player's estimate.
    const margin = Math.max(RESERVE_MS, piece.durationMs / 2);
    const patience = this.#timeLeft(piece, now) + rate.timeFor(piece) + margin;
    const within = Math.min(
      this.request.deadline(),
      isHeld || spares || this.source.isShifted || isPart(piece) ? Infinity : patience,
    );
    commands.push(["want", this.request, piece.key, within]);
    return true;
  }

  #send(piece: Descriptor, total: number | undefined, now: number): Outcome | undefined {
    const { matcher, rate } = this.source;
    const { viewer, commands } = this.context;
    const state = this.#piece;
    const samples = this.#samples;
    const isHeld = state.loaded === piece.length;
    if (isHeld && samples && !samples.bytes)
      return this.#timeLeft(piece, now) > 0 ? undefined : "cdn";
    const isWatched = this.#isWatched(piece);
    const silence = (this.#longestSilence = Math.max(this.#longestSilence, now - state.movedAt));
    const mayGiveUp = isWatched && !this.#sparesCdn;
    const isSilent = mayGiveUp && silence > SILENCE_MS + rate.usualWaitMs;
    // A fast beginning from memory would hide a collapsed connection from the player.
    const sendsEarly = isWatched && !samples && !isSilent;
    const body = (isHeld || sendsEarly) && viewer.readFrom(piece.key, state.sent);
    if (body && samples) {
      const isEqual = samples.confirm(body);
      matcher.sampled(this.request, piece, isEqual);
      if (!isEqual) return "cdn";
    }
    if (body) {
      state.sent += body.byteLength;
      this.sent += body.byteLength;
      this.tail = new Uint8Array(body.slice(-TAIL));
      const ms = this.#pace(piece, body.byteLength, now);
      commands.push(["reply", this.request, { type: "bytes", body, total, ms }]);
    }
    const [isSent, waited] = [state.sent === piece.length, now - state.wantedAt];
    if (!isSent && !(mayGiveUp && (isSilent || waited > this.#limit(piece, "late")))) return;
    if (isWatched) rate.waited(isSent ? silence : silence * 2);
    return isSent ? "end" : "late";
  }

  /** A player that could switch down watches the progress. */
  #isWatched(piece: Descriptor): boolean {
    return this.source.rung.lower !== undefined && !isPart(piece);
  }

  /** Returns how long the latest bytes should take, so that the piece takes as long as from the CDN. */
  #pace(piece: Descriptor, bytes: number, now: number): number {
    const { rate, rung } = this.source;
    const [ms, { sent, wantedAt }] = [rate.timeFor(piece), this.#piece];
    if (this.request.isTimeReported) {
      const isLast = isPart(piece) || (this.#sparesCdn && sent === piece.length);
      const isSlow = isLast && now - wantedAt > this.#limit(piece, "late");
      return isSlow ? now - wantedAt : (ms * bytes) / piece.length;
    }
    if ((rung.lower ?? rung.better) === undefined) return 0;
    // dash.js measures from the first byte, so making up for a wait would show it a faster connection.
    if (sent === bytes && !isPart(piece)) this.#since = now;
    const [from, due] = [Math.max(now, this.#pacedUntil), this.#since + (ms * sent) / piece.length];
    // Pacing must not cause a stall.
    this.#pacedUntil = Math.max(from, Math.min(due, now + this.request.deadline() / 2));
    return this.#pacedUntil - from;
  }

  #limit({ durationMs }: Descriptor, kind: keyof typeof LONGEST): number {
    const { isTimeReported, deadline } = this.request;
    // A player that does not notice the wait can use half of its buffer.
    const unnoticed = isTimeReported ? deadline() * LONGEST[kind] * 0.7 : 0;
    return Math.max(durationMs * LONGEST[kind], LEAST_LIMIT_MS, unnoticed);
  }

  /** Returns how long the tree may still take for an object like this one. */
  #timeLeft(object: Descriptor, now: number): number {
    const { rate, rung } = this.source;
    if (this.#sparesCdn) return this.#since + this.#limit(object, "fixed") - now;
    const fromCdn = Math.min(rate.timeFor(object), object.durationMs / 2);
    const hurries = this.#hurries(object, now);
    const limit = hurries ? fromCdn : this.#limit(object, rung.lower ? "adaptive" : "fixed");
    return Math.min(this.request.deadline() - fromCdn - RESERVE_MS, this.#since + limit - now);
  }
}

const isPart = ({ key }: Descriptor): boolean => isInParts(key.track);
