/** Decides which of the elements that play shows the channel. Pure; durations are in seconds. */

/** Players give live streams a duration beyond this one, or one that grows. */
const ENDLESS = 1e7;

/** What is read of a media element. */
export type Playing = Pick<HTMLMediaElement, "currentSrc" | "duration" | "clientWidth">;

export class ElementChoice {
  /** The source that is known to be a recording of the channel. */
  confirmed: string | undefined;
  /** The first duration that each stream was seen with. */
  readonly #durations = new WeakMap<Playing, [source: string, duration: number]>();

  /** Returns the widest live stream, or else the channel's recording. */
  choose<T extends Playing>(playing: readonly T[]): T | undefined {
    const [live] = playing
      .filter((one) => this.#isLive(one))
      .sort((one, other) => other.clientWidth - one.clientWidth);
    // The page may have loaded the channel's playlist for the live stream, and not for the film beside it.
    return live ?? playing.find(({ currentSrc }) => currentSrc === this.confirmed);
  }

  #isLive(element: Playing): boolean {
    const { currentSrc, duration } = element;
    if (this.#durations.get(element)?.[0] !== currentSrc)
      this.#durations.set(element, [currentSrc, duration]);
    return duration > ENDLESS || duration > (this.#durations.get(element)?.[1] ?? 0) + 0.5;
  }
}
