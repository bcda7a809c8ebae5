/**
 * Estimates how fast media can arrive, for a player that chooses a rendition by it. Pure, except
 * for the clock that it is given.
 *
 * Peers push media at their own rate, and often before the player requests it. So the time that a
 * player has waited says nothing. Instead, an object is measured from its first chunk on, while
 * more of it arrives, and everything that arrives meanwhile is counted.
 *
 * If the CDN sends, this is the capacity of the viewer's network. If only peers send, their uplinks
 * may be the limit, so the result can raise the estimate but never lower it. As long as there is a
 * better rendition, the capacity is measured again at the CDN from time to time.
 *
 * Only two measurements in a row change the estimate. A single one is too high if data has waited
 * for a busy page, and too low if it includes the wait for a peer.
 */

/** The total of media bytes that have arrived. */
export interface Arrived {
  readonly bytesFromCdn: number;
  readonly bytesFromPeers: number;
}

/** What arrived in some time. */
interface Amount {
  readonly fromCdn: number;
  readonly bytes: number;
  readonly ms: number;
}

interface Window extends Arrived {
  readonly at: number;
  came: Amount | undefined;
}

/** A measurement needs so many bytes or so much time. Round trips dominate shorter ones. */
const ENOUGH = { bytes: 100_000, ms: 500 };
/**
 * The shortest time to measure, in ms. Data that arrives while the page is busy
 * seems faster than it was.
 */
const LEAST_MS = 20;
const MAX_WINDOWS = 64;
/**
 * How many times a segment's duration the player may wait for it. Up to this limit, other sources
 * make up for a slow parent.
 */
const TOO_LONG = 1.15;
/** The share of the estimated rate that hls.js uses for a better rendition than the current one. */
const UP_FACTOR = 0.7;
const PROBE = { first: 15_000, most: 240_000 };

export class Rate {
  readonly #windows = new Map<string, Window>();
  /** What arrived of the last objects since the last measurement. Parts are too short for one. */
  #rest: Amount | undefined;
  /** The estimate in bit/s, if there is one. */
  bps: number | undefined;
  #lastBps: number | undefined;
  #nextProbe: number;
  #pause = PROBE.first;

  constructor(private readonly now: () => number = () => performance.now()) {
    this.#nextProbe = now() + this.#pause;
  }

  /** Records that a chunk of an object has arrived. The given totals include it. */
  chunk(object: string, { bytesFromCdn, bytesFromPeers }: Arrived): void {
    const since = this.#windows.get(object);
    const next: Window = { bytesFromCdn, bytesFromPeers, at: this.now(), came: undefined };
    if (!since) {
      this.#windows.set(object, next);
      for (const oldest of this.#windows.keys())
        if (this.#windows.size > MAX_WINDOWS) this.#windows.delete(oldest);
      return;
    }
    const fromCdn = bytesFromCdn - since.bytesFromCdn;
    const bytes = fromCdn + bytesFromPeers - since.bytesFromPeers;
    const came = this.#withRest({ fromCdn, bytes, ms: next.at - since.at });
    since.came = came;
    if (came.ms < LEAST_MS || !isEnough(came.bytes, came.ms)) return;
    this.#windows.set(object, next);
    this.#rest = undefined;
    const bps = (came.bytes * 8_000) / came.ms;
    const both = [bps, this.#lastBps ?? bps];
    this.#lastBps = bps;
    const raised = Math.max(this.bps ?? 0, Math.min(...both));
    this.bps = isFromCdn(came) ? Math.min(raised, Math.max(...both)) : raised;
  }

  /** Adds what arrived before, unless it had another source. */
  #withRest(came: Amount): Amount {
    const rest = this.#rest;
    if (!rest || isFromCdn(rest) !== isFromCdn(came)) return came;
    return {
      fromCdn: rest.fromCdn + came.fromCdn,
      bytes: rest.bytes + came.bytes,
      ms: rest.ms + came.ms,
    };
  }

  /** Records that an object is complete. */
  complete(object: string): void {
    this.#rest = this.#windows.get(object)?.came ?? this.#rest;
    this.#windows.delete(object);
  }

  /** Records that the CDN has sent this many bytes in this time. */
  measured(bytes: number, ms: number): void {
    const bps = (bytes * 8_000) / Math.max(ms, LEAST_MS);
    this.bps = isEnough(bytes, ms) ? bps : Math.max(bps, this.bps ?? 0);
  }

  /**
   * Returns the time in ms to report for an object that plays for `duration` ms. That is the time
   * that the network needs for so many bytes. It is the time that the player has `waited` if
   * nothing else is known, or if the wait was so long that playback cannot continue like this.
   */
  timeFor(bytes: number, duration: number, waited: number): number {
    const isBehind = waited > duration * TOO_LONG;
    return this.bps === undefined || isBehind ? waited : (bytes * 8_000) / this.bps;
  }

  /**
   * Whether to read a fragment from the CDN only to measure the network. `better` is the bandwidth
   * of the next better rendition in bit/s.
   */
  isWorthAProbe(better: number | undefined): boolean {
    const enough = better === undefined || (this.bps ?? Infinity) * UP_FACTOR > better;
    if (enough) this.#pause = PROBE.first;
    if (enough || this.now() < this.#nextProbe) return false;
    this.#nextProbe = this.now() + this.#pause;
    this.#pause = Math.min(this.#pause * 2, PROBE.most);
    return true;
  }
}

const isFromCdn = ({ fromCdn, bytes }: Amount) => fromCdn > bytes * 0.75;
const isEnough = (bytes: number, ms: number) => bytes >= ENOUGH.bytes || ms >= ENOUGH.ms;
