/** Answers one request of the player from the tree, for as long as the player's buffer allows. */
import type { Espalier } from "../espalier.js";
import { keyText } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import type { Rate } from "../players/rate.js";
import type { Catalogue, Requested } from "./catalogue.js";
import type { Reply } from "./messages.js";

/** How much the player must have left when the CDN is asked, in ms, beside the time for the request. */
const RESERVE_MS = 500;
/**
 * How long to wait for an object, in multiples of its duration. Players count the wait as a slow
 * network, so it is short if they could switch to a lower rendition.
 */
const LONGEST = { alone: 2, withLower: 0.6 };
/** The shortest limit, in ms. Players request parts before they exist. */
const LEAST_LIMIT_MS = 1_000;

/** What the deliveries of one page share. */
export interface Source {
  readonly viewer: Pick<Espalier, "hasSession" | "isUnreadable" | "read" | "want">;
  readonly catalogue: Catalogue;
  readonly rate: Rate;
  /** Returns how long the player's buffer lasts, in ms. */
  readonly buffer: () => number;
  readonly hasLower: (object: Descriptor) => boolean;
  /** Whether to read an object from the CDN, to find out whether the line carries a better one. */
  readonly probes: (object: Descriptor) => boolean;
}

export class Delivery {
  /** The object that the request is for, once it is signed. */
  found: Descriptor | undefined;
  isOver = false;
  /** How many pieces were sent, and when the last one was. */
  private sent = 0;
  private since: number;
  private wanted = "";

  constructor(
    private readonly source: Source,
    private readonly requested: Requested,
    private readonly reply: (reply: Reply) => void,
    private readonly now: () => number = () => performance.now(),
  ) {
    this.since = now();
  }

  /** Sends what has arrived. Called after each publication, and regularly. */
  look(): void {
    if (this.isOver) return;
    const type = this.step();
    this.isOver = type !== "wait";
    this.reply({ type });
  }

  private step(): "wait" | "end" | "cdn" {
    const { viewer, catalogue, probes } = this.source;
    const isNew = !this.found;
    const found = (this.found ??= catalogue.find(this.requested));
    if (!found) return this.waitsFor(catalogue.before(this.requested)) ? "wait" : "cdn";
    if (isNew && probes(found)) return "cdn";
    const { known, areAll } = catalogue.pieces(found, this.requested);
    const total = areAll ? known.reduce((sum, { length }) => sum + length, 0) : undefined;
    for (const piece of known.slice(this.sent)) {
      const body = viewer.read(piece.key);
      if (!body) return this.wants(piece) && this.waitsFor(piece) ? "wait" : "cdn";
      // The pace must not cause a stall.
      const ms = Math.min(this.networkTime(piece), this.source.buffer() / 2);
      this.reply({ type: "bytes", body, ms, total });
      [this.sent, this.since] = [this.sent + 1, this.now()];
    }
    if (areAll) return "end";
    return this.waitsFor(known.at(-1)) ? "wait" : "cdn";
  }

  /** Returns whether an object may come. The engine reads from the CDN what would be late. */
  private wants(piece: Descriptor): boolean {
    const { viewer } = this.source;
    const isNew = this.wanted !== keyText(piece.key);
    this.wanted = keyText(piece.key);
    // The engine allows for the time that the CDN needs. Near live, it knows the deadline itself.
    const within =
      piece.key.kind === "part"
        ? undefined
        : this.timeLeft(piece) + this.networkTime(piece) + RESERVE_MS;
    return (!isNew || viewer.want(piece.key, within)) && !viewer.isUnreadable(piece.key);
  }

  /** Whether there is time to wait for an object like this one. */
  private waitsFor(object: Descriptor | undefined): boolean {
    if (!object || !this.source.viewer.hasSession) return false;
    // The engine's own request to the CDN gets some time.
    const isAsked = this.wanted === keyText(object.key) && object.key.kind !== "part";
    return this.timeLeft(object) > (isAsked ? -this.networkTime(object) - RESERVE_MS / 2 : 0);
  }

  /** Returns how long the tree may still take for an object, in ms. */
  private timeLeft(object: Descriptor): number {
    const { buffer, hasLower } = this.source;
    const times = hasLower(object) ? LONGEST.withLower : LONGEST.alone;
    const limit = Math.max(object.durationMs * times, LEAST_LIMIT_MS);
    const spare = buffer() - this.networkTime(object) - RESERVE_MS;
    return Math.min(spare, this.since + limit - this.now());
  }

  private networkTime({ length, durationMs }: Descriptor): number {
    return Math.min(this.source.rate.timeFor(length, durationMs, durationMs / 4), durationMs / 2);
  }
}
