/**
 * Continues the player's numbers when the packager is restarted. hls.js stops for good if a playlist
 * counts from the beginning again. So the player gets higher numbers, and another discontinuity.
 */
import type { LevelDetails } from "hls.js";
import type { PlayerList } from "./epochs.js";
import { isApartFrom, type Had } from "./low_latency.js";
import { firstDiscontinuity, firstSequence } from "./playlist.js";
import { withVectors } from "./vectors.js";

/** A run of the packager. */
interface Run {
  /** The lowest number that the player has for it. */
  readonly from: number;
  /** How much higher than the origin's the player's numbers are. */
  readonly offset: number;
  /** The same for the numbers of discontinuities. */
  readonly discontinuities: number;
}

const FIRST: Run = { from: 0, offset: 0, discontinuities: 0 };
/** How many numbers are left out between two runs. Not all renditions end with the same one. */
const GAP = 10;
const MAX_RUNS = 16;

/** The numbers of each kind of playlist. hls.js names the kinds so in its fragments. */
export type NumbersByKind = Readonly<Record<"main" | "audio" | "subtitle", Numbers>>;

/**
 * Returns the numbers of a new player. Each kind may have a packager of its own. If all are
 * restarted, they get the same numbers, by which hls.js aligns them.
 */
export function numbersByKind(): NumbersByKind {
  const all: Run[] = [];
  return { main: new Numbers(all), audio: new Numbers(all), subtitle: new Numbers(all) };
}

/** The numbers of one kind of playlist. */
export class Numbers {
  /** The runs that these playlists have begun. Undefined before the first playlist. */
  #runs: readonly Run[] | undefined;
  /** The newest playlist that the player had. */
  #last: LevelDetails | undefined;

  /** `all` are the runs that any kind of playlist has begun. */
  constructor(private readonly all: Run[] = []) {}

  #runOf(sequence: number): Run {
    return this.#runs?.findLast(({ from }) => from <= sequence) ?? FIRST;
  }

  /** Returns the origin's number of a segment. */
  atOrigin(sequence: number): number {
    return sequence - this.#runOf(sequence).offset;
  }

  /** Returns what the player has of a playlist, with the origin's numbers. */
  listAtOrigin(details: LevelDetails): Had & PlayerList {
    const { offset } = this.#runOf(details.lastPartSn);
    if (offset === 0) return details;
    const { startSN, lastPartSn, lastPartIndex, fragments } = details;
    const partList = details.partList?.map(({ fragment }) => ({
      fragment: { sn: fragment.sn - offset },
    }));
    const [start, last] = [startSN - offset, lastPartSn - offset];
    return {
      startSN: start,
      lastPartSn: last,
      lastPartIndex,
      fragments,
      partList: partList ?? null,
    };
  }

  /**
   * Returns a playlist with the player's numbers. `isAnew` says that the packager was restarted
   * after the player got what it has.
   */
  forPlayer(text: string, had: LevelDetails | undefined, isAnew: boolean): string {
    // A master playlist has no numbers.
    if (!text.includes("#EXTINF:")) return text;
    const { offset, discontinuities } = this.#next(text, had, isAnew);
    if (offset === 0) return text;
    const before = firstDiscontinuity(text);
    return withVectors(text)
      .replace(/^#EXT-X-(MEDIA|DISCONTINUITY)-SEQUENCE:.*\n/gm, "")
      .replace(
        "#EXTM3U\n",
        `#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:${firstSequence(text) + offset}\n` +
          `#EXT-X-DISCONTINUITY-SEQUENCE:${before + discontinuities}\n`,
      );
  }

  /** Returns the run of a new playlist. Other renditions may have begun it already. */
  #next(text: string, had: LevelDetails | undefined, isAnew: boolean): Run {
    this.#runs ??= [(had ? undefined : this.all.at(-1)) ?? FIRST];
    const newest = this.#runs.at(-1) ?? FIRST;
    const run = had ? this.#runOf(had.lastPartSn) : newest;
    // If the player has left a rendition for long, that has been restarted like the others.
    const wasLeft = had !== undefined && had.age >= had.totalduration;
    if (run !== newest) return isAnew || wasLeft ? newest : run;
    if (had && had.lastPartSn >= (this.#last?.lastPartSn ?? 0)) this.#last = had;
    const last = this.#last;
    if (!last || (had && !isAnew)) return run;
    const before = Math.max(run.from, last.lastPartSn);
    const begun = this.all.findLast(
      ({ from, discontinuities }) => from > before && discontinuities > last.endCC,
    );
    // A rendition that is new to the player may be the first of its kind to show the restart.
    if (!had && !(begun && isApartFrom(text, this.listAtOrigin(last)))) return run;
    return this.#begin(begun ?? after(last));
  }

  #begin(run: Run): Run {
    this.#runs = [...(this.#runs ?? []), run].slice(-MAX_RUNS);
    if (!this.all.includes(run)) this.all.push(run);
    if (this.all.length > MAX_RUNS) this.all.shift();
    return run;
  }
}

/** Returns a run that follows what the player had. */
function after({ lastPartSn, endCC }: LevelDetails): Run {
  const offset = lastPartSn + GAP;
  return { from: offset - GAP / 2, offset, discontinuities: endCC + 1 };
}
