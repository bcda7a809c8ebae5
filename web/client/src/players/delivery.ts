/**
 * Answers one request of the player with verified bytes, or lets it go to the CDN. Pure; times are in ms.
 *
 * ```text
 *  describing ─► arriving ─┬─► tree
 *       │           │      └─► late: the CDN sends the rest
 *       └───────────┴────────► cdn
 * ```
 *
 * `patience.ts` says how long each phase may last. A segment that still grows passes through both for each part.
 */
import { lastOf } from "../compat/arrays.js";
import { OVERLAP } from "../constants/proxy/jobs/rest.js";
import { RARER_PROBES } from "../constants/proxy/patience.js";
import type { Descriptor } from "../media/statement.js";
import type { Context, PlayerRequest } from "./context.js";
import type { Match, Matcher } from "./matcher.js";
import { piecesOf } from "./objects.js";
import {
  hurries,
  isDue,
  isLate,
  isOverdue,
  isPart,
  isWatched,
  timeLeft,
  watchdog,
  within,
  type Patience,
} from "./patience.js";
import type { Rung } from "./rate.js";
import { Samples } from "./samples.js";

/** What a delivery needs to know of the request's track. */
export interface Source {
  readonly matcher: Matcher;
  readonly rung: Rung;
  /** Whether the request is behind live. */
  readonly isShifted: boolean;
  readonly objects: () => readonly Descriptor[];
  /** Whether the tree delivers the track. Otherwise only what is in memory can be served. */
  readonly flows: () => boolean;
  /** Whether the request is for a segment with which the signer may begin to read the track. */
  readonly mayBeFirst: () => boolean;
  /** When the last chunk of any object arrived. */
  readonly chunkAt: () => number;
}

/** After `late`, the player keeps what it has got, and the CDN sends the rest. */
export type Outcome = "tree" | "late" | "cdn";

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
    readonly source: Source,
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

  #match(): Match {
    const { matcher, objects, mayBeFirst } = this.source;
    const object = lastOf(objects());
    // The root fetches that segment for its children, so the CDN would send it twice to each viewer.
    if (object?.isUnread && mayBeFirst()) return { verdict: "wait", object };
    return matcher.match(this.request, objects());
  }

  /** Sends what has arrived. Called after each publication and regularly, until it has an outcome. */
  step(patience: Patience): Outcome | undefined {
    const { request, source } = this;
    const { now, rate, rung, sparesCdn, isShifted } = patience;
    // The CDN has failed, which says nothing about its bytes. The player must see that in time.
    if (this.#samples?.bytes?.length === 0) return "cdn";
    if (this.match.verdict === "wait") this.match = this.#match();
    const { verdict, object } = this.match;
    const isNew = object && this.sent === 0 && this.#piece.loaded < 0;
    const rarity = sparesCdn ? RARER_PROBES : 1;
    if (isNew && rate.needsProbe(rung, object.durationMs * rarity, now)) return "cdn";
    if (!object || verdict === "wait") return this.#describe(patience, object);
    // The signer has retracted the object, or has begun a new epoch.
    if (isShifted && !source.objects().includes(object)) return "cdn";
    const { known, areAll } = piecesOf(object, request.range, source.objects());
    if (verdict === "sample" && !(areAll && known[0] === object)) return "cdn";
    const total = areAll ? known.reduce((sum, { length }) => sum + length, 0) : undefined;
    for (const piece of known.slice(this.#piece.index)) {
      const outcome = this.#want(patience, piece) ? this.#send(patience, piece, total) : "cdn";
      if (outcome !== "tree") return outcome;
      this.#isRefused = false;
      this.#piece = { ...this.#piece, index: this.#piece.index + 1, loaded: -1, sent: 0 };
      this.#since = now;
    }
    return areAll ? "tree" : this.#describe(patience, lastOf(known));
  }

  /** Waits for the descriptor that follows the `newest`. */
  #describe(patience: Patience, newest: Descriptor | undefined): "cdn" | undefined {
    if (!newest || !this.source.flows() || hurries(patience, newest)) return "cdn";
    return isDue(patience, newest) ? "cdn" : this.#wait(patience, newest);
  }

  #wait(patience: Patience, object: Descriptor): "cdn" | undefined {
    return timeLeft(patience, object, patience.now - this.#since) > 0 ? undefined : "cdn";
  }

  /** Tells the engine the deadline of a new piece. Returns whether the piece may still come. */
  #want(patience: Patience, piece: Descriptor): boolean {
    const { viewer, commands } = this.context;
    const { now, bufferMs } = patience;
    const state = this.#piece;
    const loaded = viewer.loaded(piece.key);
    const isNew = state.loaded < 0;
    if (loaded > state.loaded) {
      state.loaded = loaded;
      state.movedAt = now;
    }
    const isHeld = loaded === piece.length;
    const mayCome =
      isHeld || (this.source.flows() && !this.#isRefused && !viewer.isUnreadable(piece.key));
    const isQuicker = !isHeld && isDue(patience, piece) && !viewer.isFetching(piece.key);
    if (piece.isUnread || !mayCome || isQuicker) return false;
    if (!isNew) return now - state.movedAt < watchdog(patience, piece);
    state.wantedAt = now;
    // The silence may have begun before the player asked.
    const isBegun = loaded > 0 && !isHeld && isWatched(patience, piece);
    if (isBegun) state.movedAt = this.source.chunkAt();
    if (this.match.verdict === "sample") {
      this.#samples = new Samples(piece.length, !!this.request.range);
      commands.push(["sample", this.request, this.#samples.ranges]);
    }
    const deadline = isHeld ? bufferMs : within(patience, piece, now - this.#since);
    commands.push(["want", this.request, piece.key, deadline]);
    return true;
  }

  #send(patience: Patience, piece: Descriptor, total: number | undefined): Outcome | undefined {
    const { viewer, commands } = this.context;
    const { now, rate } = patience;
    const state = this.#piece;
    const samples = this.#samples;
    const isHeld = state.loaded === piece.length;
    // On a busy page, a download would begin anew what the samples have nearly done.
    if (isHeld && samples && !samples.bytes)
      return isDue(patience, piece) ? undefined : this.#wait(patience, piece);
    const silence = (this.#longestSilence = Math.max(this.#longestSilence, now - state.movedAt));
    // A fast beginning from memory would hide a collapsed connection from the player.
    const sendsEarly =
      isWatched(patience, piece) && !samples && !isLate(patience, piece, 0, silence);
    const body = (isHeld || sendsEarly) && viewer.readFrom(piece.key, state.sent);
    if (body && samples) {
      const isEqual = samples.confirm(body);
      this.source.matcher.sampled(this.request, piece, isEqual);
      if (!isEqual) return "cdn";
    }
    if (body) {
      state.sent += body.byteLength;
      this.sent += body.byteLength;
      this.tail = new Uint8Array(body.slice(-OVERLAP));
      const ms = this.#pace(patience, piece, body.byteLength);
      commands.push(["reply", this.request, { type: "bytes", body, total, ms }]);
    }
    const isSent = state.sent === piece.length;
    if (!isSent && !isLate(patience, piece, now - state.wantedAt, silence)) return;
    if (isWatched(patience, piece)) rate.waited(isSent ? silence : silence * 2);
    return isSent ? "tree" : "late";
  }

  /** Returns how long the latest bytes should take, so that the piece takes as long as from the CDN. */
  #pace(patience: Patience, piece: Descriptor, bytes: number): number {
    const { now, rate, rung, bufferMs, sparesCdn } = patience;
    const { sent, wantedAt } = this.#piece;
    const ms = rate.timeFor(piece);
    if (this.request.isTimeReported) {
      const isLast = isPart(piece) || (sparesCdn && sent === piece.length);
      const isSlow = isLast && isOverdue(patience, piece, now - wantedAt);
      return isSlow ? now - wantedAt : (ms * bytes) / piece.length;
    }
    if ((rung.lower ?? rung.better) === undefined) return 0;
    // dash.js measures from the first byte, so making up for a wait would show it a faster connection.
    if (sent === bytes && !isPart(piece)) this.#since = now;
    const from = Math.max(now, this.#pacedUntil);
    const due = this.#since + (ms * sent) / piece.length;
    // Pacing must not cause a stall.
    this.#pacedUntil = Math.max(from, Math.min(due, now + bufferMs / 2));
    return this.#pacedUntil - from;
  }
}
