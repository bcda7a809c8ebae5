/**
 * Models the player: what it has buffered, and when it needs the next object. It starts
 * where the real player does, and then runs by itself.
 */
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";

const MAX_SEGMENTS = 1_024;
/** The start of the first segment in model time, in ms. It keeps all positions above zero. */
const ORIGIN = 86_400_000;

interface Segment {
  readonly key: ObjectKey;
  readonly start: number;
  readonly end: number;
  available: boolean;
}

type Playhead =
  | { readonly state: "running"; readonly from: number; readonly since: number }
  | { readonly state: "stalled"; readonly at: number; readonly since: number };

export class Playout {
  readonly #segments: Segment[] = [];
  #playhead: Playhead | undefined;
  #stallCount = 0;
  #stalledMs = 0;

  append(key: ObjectKey, duration: number): void {
    const last = this.#segments.at(-1);
    if (last && compareKeys(last.key, key) >= 0) return;
    const start = last?.end ?? ORIGIN;
    this.#segments.push({ key, start, end: start + duration, available: false });
    if (this.#segments.length > MAX_SEGMENTS) this.#segments.shift();
  }

  /**
   * Gives the next segment some time if the stream has paused. A player that went on at the live edge
   * would need all further segments at once, so none of them could come from a parent.
   */
  resume(time: number, now: number): void {
    const playhead = this.#playhead;
    if (playhead?.state !== "stalled" || playhead.at < (this.#segments.at(-1)?.end ?? Infinity))
      return;
    this.#stalledMs += Math.max(0, now - playhead.since);
    this.#playhead = { state: "running", from: playhead.at - time, since: now };
  }

  start(behind: number, now: number): void {
    const last = this.#segments.at(-1);
    if (!this.#playhead && last)
      this.#playhead = { state: "running", from: last.end - behind, since: now };
  }

  /** Starts again with the segment directly before the first one, for which the real player waits. */
  startEarlier(key: ObjectKey, duration: number, now: number): void {
    const end = this.#segments[0]?.start ?? ORIGIN;
    this.#segments.unshift({ key, start: end - duration, end, available: false });
    this.#playhead = { state: "running", from: end - duration, since: now };
  }

  /**
   * Moves the model forward, as players do, if it is more than `behind` ms behind the newest
   * segment. Does nothing if a segment before the newest one is missing.
   */
  catchUp(behind: number, now: number): void {
    const [at, last] = [this.#position(now), this.#segments.at(-1)];
    if (at === undefined || !last) return;
    const from = last.end - behind;
    if (at < from && this.#playableEnd(at) >= last.start)
      this.#playhead = { state: "running", from, since: now };
  }

  /**
   * Stops the model while the player reads from elsewhere. Its position is unknown
   * until the next {@link start}.
   */
  leave(now: number): void {
    this.advance(now);
    if (this.#playhead?.state === "stalled")
      this.#stalledMs += Math.max(0, now - this.#playhead.since);
    this.#playhead = undefined;
    this.#segments.length = 0;
  }

  /** Moves the playhead behind a segment that the real player has left out. */
  skip(key: ObjectKey, now: number): void {
    const from = this.#segments.find((one) => sameKey(one.key, key))?.end ?? -Infinity;
    if (from <= (this.#position(now) ?? Infinity)) return;
    if (this.#playhead?.state === "stalled") this.#stalledMs += now - this.#playhead.since;
    this.#playhead = { state: "running", from, since: now };
  }

  makeAvailable(key: ObjectKey, now: number): void {
    this.advance(now);
    const segment = this.#segments.find((known) => sameKey(known.key, key));
    if (segment) segment.available = true;
    this.advance(now);
  }

  advance(now: number): void {
    const playhead = this.#playhead;
    if (playhead?.state === "running") {
      const { from, since } = playhead;
      const [reached, end] = [from + Math.max(0, now - since), this.#playableEnd(from)];
      if (end === from) {
        // The player has not begun to play. Waiting for the first data is no stall.
        this.#playhead = { state: "running", from, since: now };
      } else if (reached > end) {
        this.#stallCount += 1;
        this.#playhead = { state: "stalled", at: end, since: since + Math.max(0, end - from) };
        this.advance(now);
      } else {
        this.#forgetPlayed(reached);
      }
    } else if (playhead && this.#playableEnd(playhead.at) > playhead.at) {
      this.#stalledMs += Math.max(0, now - playhead.since);
      this.#playhead = { state: "running", from: playhead.at, since: now };
    }
  }

  /** Returns the time until an object is needed, or else the first segment after it, in ms. */
  timeTo(key: ObjectKey, now: number): number | undefined {
    const [position, last] = [this.#position(now), this.#segments.at(-1)];
    if (position === undefined || !last) return undefined;
    const next = this.#segments.find((known) => compareKeys(known.key, key) >= 0);
    const isPassed = next && next === this.#segments[0] && isPlayed(key) && !sameKey(next.key, key);
    return isPassed ? 0 : Math.max(0, (next?.start ?? last.end) - position);
  }

  buffer(now: number): number {
    const at = this.#position(now);
    return at === undefined ? 0 : Math.max(0, this.#playableEnd(at) - at);
  }

  latency(now: number): number {
    const at = this.#position(now);
    return at === undefined ? 0 : Math.max(0, (this.#segments.at(-1)?.end ?? 0) - at);
  }

  stalls(now: number): { count: number; ms: number } {
    const current =
      this.#playhead?.state === "stalled" ? Math.max(0, now - this.#playhead.since) : 0;
    return { count: this.#stallCount, ms: this.#stalledMs + current };
  }

  #position(now: number): number | undefined {
    if (!this.#playhead) return undefined;
    if (this.#playhead.state === "stalled") return this.#playhead.at;
    return this.#playhead.from + Math.max(0, now - this.#playhead.since);
  }

  #playableEnd(at: number): number {
    const first = this.#segments[0];
    let end = first ? Math.max(first.start, at) : at;
    for (const segment of this.#segments) {
      if (segment.end <= at) continue;
      if (!segment.available) return Math.min(end, Math.max(segment.start, at));
      end = segment.end;
    }
    return end;
  }

  #forgetPlayed(position: number): void {
    while (this.#segments.length > 1 && (this.#segments[0]?.end ?? position) < position)
      this.#segments.shift();
  }
}
