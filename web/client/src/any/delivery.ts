/**
 * Answers one request of the player from the tree. The engine decides when the CDN is asked for an object
 * that is signed. One that is not signed yet is awaited for as long as the player's buffer allows.
 */
import type { Espalier } from "../espalier.js";
import { keyText } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import { RESERVE_MS, networkMs, patienceMs, watchdogMs } from "../players/patience.js";
import type { Rate } from "../players/rate.js";
import type { Samples } from "../players/samples.js";
import type { Catalogue, Requested } from "./catalogue.js";
import type { Reply } from "./messages.js";

/** What a delivery needs of the page's viewer. */
export interface Source {
  readonly viewer: Pick<Espalier, "hasSession" | "isUnreadable" | "loaded" | "read" | "want">;
  readonly catalogue: Catalogue;
  readonly rate: Rate;
  /** Returns how long the player's buffer lasts, in ms. */
  readonly buffer: () => number;
  /** Whether the stream has several variants, among which the player chooses by the pace of the bytes. */
  readonly adapts: boolean;
  readonly hasLower: (object: Descriptor) => boolean;
  /** Whether to read an object from the CDN, to find out whether the line carries a better one. */
  readonly probes: (object: Descriptor) => boolean;
  /** Reads samples at the player's URL, unless that is the object's own. */
  readonly samples: (object: Descriptor) => Samples | undefined;
}

export class Delivery {
  /** The object that the request is for, once it is signed. */
  found: Descriptor | undefined;
  isOver = false;
  /** Whether the player's URL has other bytes than the object, or could not show that it has the same. */
  isRefuted = false;
  samples: Samples | undefined;
  /** How many pieces were sent, and when the last one was. */
  private sent = 0;
  private since: number;
  private wanted = "";
  /** How much of that object has arrived, and when the last of it did. */
  private progress = { bytes: 0, at: 0 };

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
    const { viewer, catalogue, probes, rate } = this.source;
    const isNew = !this.found;
    const found = (this.found ??= catalogue.find(this.requested));
    if (!found) return this.waitsFor(catalogue.before(this.requested)) ? "wait" : "cdn";
    if (found.isUnread || (isNew && probes(found))) return "cdn";
    if (isNew) this.samples = this.source.samples(found);
    const { known, areAll } = catalogue.pieces(found, this.requested);
    const total = areAll ? known.reduce((sum, { length }) => sum + length, 0) : undefined;
    for (const piece of known.slice(this.sent)) {
      if (piece.isUnread) return "cdn";
      const body = this.samples?.haveArrived === false ? undefined : viewer.read(piece.key);
      if (!body) return this.wants(piece) ? "wait" : "cdn";
      this.isRefuted =
        this.samples !== undefined && !(piece === found && areAll && this.samples.confirm(body));
      if (this.isRefuted) return "cdn";
      // The pace must not cause a stall. Parts are read one by one, so it keeps a player from catching up.
      const isPaced = this.source.adapts || found.key.kind !== "part";
      const ms = isPaced ? Math.min(networkMs(piece, rate), this.source.buffer() / 2) : 0;
      this.reply({ type: "bytes", body, ms, total });
      [this.sent, this.since] = [this.sent + 1, this.now()];
    }
    if (areAll) return "end";
    return this.waitsFor(known.at(-1)) ? "wait" : "cdn";
  }

  /** Returns whether an object may come. The engine reads from the CDN what would be late. */
  private wants(piece: Descriptor): boolean {
    const { viewer, rate } = this.source;
    const isNew = this.wanted !== keyText(piece.key);
    this.wanted = keyText(piece.key);
    const bytes = viewer.loaded(piece.key);
    if (isNew || bytes > this.progress.bytes) this.progress = { bytes, at: this.now() };
    // The engine allows for the time that the CDN needs.
    const isPart = piece.key.kind === "part";
    const within = isPart
      ? this.source.buffer()
      : this.timeLeft(piece) + networkMs(piece, rate) + RESERVE_MS;
    const isKnown = isNew ? viewer.want(piece.key, within) : viewer.hasSession;
    // The engine cannot help with samples that do not come.
    const isStuck =
      bytes === piece.length
        ? this.timeLeft(piece) <= 0
        : this.now() - this.progress.at >= watchdogMs(isPart);
    return isKnown && !isStuck && !viewer.isUnreadable(piece.key);
  }

  /** Whether there is time to wait for an object like this one to be signed. */
  private waitsFor(object: Descriptor | undefined): boolean {
    return (
      object !== undefined &&
      !object.isUnread &&
      this.source.viewer.hasSession &&
      this.timeLeft(object) > 0
    );
  }

  /** Returns how long the tree may still take for an object, in ms. */
  private timeLeft(object: Descriptor): number {
    const { buffer, hasLower, rate } = this.source;
    const waitedMs = this.now() - this.since;
    return patienceMs(object, { rate, bufferMs: buffer(), waitedMs, hasLower: hasLower(object) });
  }
}
