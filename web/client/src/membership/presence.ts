/**
 * Decides whether a player needs the tree: while somebody watches it, once it has started. Pure; times are in ms.
 *
 * ```text
 *   absent ── watched, and its start has ended ──► present ── not watched for a grace period ──► absent
 * ```
 *
 * It does not know whether the tree helps, which `participation.ts` decides.
 */
import { ASSUMED_SEGMENT } from "../constants/proxy/membership/participation.js";
import { timeoutOf } from "./participation.js";
import { hasEnded, type Startup } from "./startup.js";

/** How long a player may have no media element. hls.js attaches it again after some errors. */
const DETACHED = 3_000;

const STARTING = "the player has just started";

/** Why nobody watches a player. */
export interface Idleness {
  readonly why: string;
  /** Whether it may go on: never, with another media element, or at any time. */
  readonly outlook: "gone" | "detached" | "paused";
}

/** What a front end sees of its player. */
export interface Sighting extends Startup {
  readonly idleness: Idleness | undefined;
  /** Whether the viewer serves others. A paused one then stays, because browsers pause muted videos in hidden tabs. */
  readonly serves?: boolean;
}

export class Presence {
  /** Why the player does not need the tree, or undefined if it does. */
  absence: string | undefined = STARTING;
  #beganAt: number | undefined;
  #watchedAt = -Infinity;
  #bufferedAt = -Infinity;
  #segmentMs = ASSUMED_SEGMENT;

  /** Records that the player has buffered a segment. It may go on with that in a pause. */
  bufferedSegment(now: number, segmentMs = this.#segmentMs): void {
    this.#bufferedAt = now;
    this.#segmentMs = segmentMs;
  }

  /** Returns the {@link absence} from now on. */
  poll(sighting: Sighting, now: number): string | undefined {
    const { idleness } = sighting;
    if (idleness) {
      this.#beganAt = undefined;
      if (this.absence || !this.#stays(sighting, now)) this.absence = idleness.why;
    } else {
      this.#watchedAt = now;
      this.#beganAt ??= now;
      this.absence &&= hasEnded(sighting, this.#beganAt, now) ? undefined : STARTING;
    }
    return this.absence;
  }

  #stays({ idleness, serves }: Sighting, now: number): boolean {
    if (idleness?.outlook === "detached") return now - this.#watchedAt < DETACHED;
    const activeAt = Math.max(this.#watchedAt, this.#bufferedAt);
    const isRecent = now - activeAt <= timeoutOf(this.#segmentMs);
    return idleness?.outlook === "paused" && (isRecent || !!serves);
  }
}
