/**
 * Estimates where the player is between its requests, as `peer/core/src/playout.rs` describes.
 * Positions and times are in ms.
 */
export class Playout {
  #phase: "stopped" | "starting" | "playing" | "stalled" = "stopped";
  /** The position at the time `updated`. */
  #playhead = 0;
  #updated = 0;
  /** Where the playhead would stall. */
  #playable = 0;
  /** The end of the newest segment. */
  end = 0;
  /** How far the real player has moved the playhead back. The children's players have not moved. */
  lag = 0;
  stalls = 0;
  stalledMs = 0;

  /** Appends a segment. After a pause of the stream, playback resumes half as far `behind` as usual. */
  append(duration: number, behind: number, now: number): void {
    if (this.#phase === "stalled" && this.#playhead >= this.end)
      this.#moveTo(this.#playhead - behind / 2, now);
    this.end += duration;
  }

  start(behind: number, now: number): void {
    if (this.#phase === "stopped") this.#moveTo(this.end - behind, now);
  }

  stop(): void {
    [this.#phase, this.lag] = ["stopped", 0];
  }

  /** Moves to where the real player is at most, but no further forward than so far `behind` live. */
  follow(most: number, behind: number, now: number): void {
    const from = this.position(now);
    if (from === undefined) return;
    const to = Math.min(most, Math.max(from, this.end - behind));
    this.lag = Math.max(0, this.lag + from - to);
    if (to !== from) this.#moveTo(to, now);
  }

  /** Moves forward to so far `behind` live, unless a part before the `newest` is missing. */
  catchUp(newest: number, behind: number, now: number): void {
    const to = this.end - behind - this.lag;
    if ((this.position(now) ?? to) < to && this.#playable >= newest) this.#moveTo(to, now);
  }

  #moveTo(position: number, now: number): void {
    this.advance(this.#playable, now);
    [this.#phase, this.#playhead] = ["starting", position];
  }

  /** Plays until `now`, and counts stalls. From then on, there is media up to `playable`. */
  advance(playable: number, now: number): void {
    if (this.#phase === "playing" || this.#phase === "stalled") {
      const reached = this.#playhead + (now - this.#updated);
      this.#playhead = Math.min(reached, this.#playable);
      if (reached > this.#playable) {
        if (this.#phase === "playing") this.stalls += 1;
        this.stalledMs += reached - this.#playable;
        this.#phase = "stalled";
      }
    }
    [this.#playable, this.#updated] = [Math.max(playable, this.#playhead), now];
    if (this.#phase !== "stopped" && playable > this.#playhead) this.#phase = "playing";
  }

  position(now: number): number | undefined {
    if (this.#phase === "playing")
      return Math.min(this.#playhead + (now - this.#updated), this.#playable);
    return this.#phase === "stopped" ? undefined : this.#playhead;
  }

  buffer(now: number): number {
    return Math.max(0, this.#playable - (this.position(now) ?? Infinity));
  }

  latency(now: number): number {
    return Math.max(0, this.end - (this.position(now) ?? Infinity));
  }
}
