/**
 * Learns how fast the uplink may send, and paces what is sent to children.
 *
 * It does the same as `peer/core/src/uplink.rs`, which explains the method. Times are in ms, and
 * rates in bit/s on the wire.
 */
import { CHUNK_SIZE } from "../media/limits.js";
import { TokenBucket } from "./pacer.js";
import { Windowed } from "./windowed.js";

const TARGET = 10;
const PROBES = 4;
const PROBE_INTERVAL = 200;
const NEXT_PROBE = 100;
const PROBE_LIFETIME = 1_000;
/** The changes of the rate per mille. */
const RISE = 100;
const RISE_NEAR_LIMIT = 10;
const FALL = 100;
const DEEPEST_FALL = 500;
const FIRST = 3_000_000;
const LOWEST = 256_000;
const FORGOTTEN_AFTER = 30_000;
const REPORTED_OVER = 5_000;
const LONGEST_MESSAGE = 20;
const MOST_FRAGMENTS = 8;
const AT_ONCE = 10;

export class Uplink {
  pacer = new TokenBucket(0, 0, 0);
  private offer = 0;
  private rate = 0;
  private readonly best = new Windowed(REPORTED_OVER, Math.max);
  /** The rate at which a queue was found the last time. */
  private limit = 0;
  private isFalling = false;
  /** How long data waited at the last pings, the newest first. */
  private waits: readonly number[] = Array.from({ length: PROBES }, () => 0);
  /** The last ping that was not answered. */
  private pinged: { readonly number: number; readonly at: number } | undefined;
  private pings = 0;
  private pingedAt = -Infinity;
  /** Whether data has waited for the pacer since the last answer, and whether it does so now. */
  private hasWaited = false;
  waitsNow = false;

  constructor(private readonly isLimited: boolean) {}

  /** Sets the upload that the peer has offered to the orchestrator. */
  setOffer(offer: number, now: number): void {
    if (offer === this.offer) return;
    this.offer = offer;
    this.setRate(this.first, now);
  }

  /** The rate to begin with. */
  private get first(): number {
    return this.isLimited ? this.offer : Math.min(this.offer, FIRST);
  }

  private setRate(rate: number, now: number): void {
    const most = this.isLimited || this.offer === 0 ? this.offer : Infinity;
    this.rate = Math.min(Math.max(rate, LOWEST), most);
    const burst = Math.max(Math.floor((this.rate * AT_ONCE) / 8_000), this.fragment);
    if (this.pacer.rateBps === 0) this.pacer = new TokenBucket(this.rate, burst, now);
    else this.pacer.configure(this.rate, burst, now);
    this.best.note(this.rate, now);
  }

  /**
   * The rate that the uplink can spare. A twentieth of what it carries stays free, for acknowledgements
   * and because the rate rises a little too high from time to time.
   */
  get spareBps(): number {
    const best = this.best.best ?? this.rate;
    return this.limit === 0 ? best : Math.floor(best / 20) * 19;
  }

  /** The size of the messages into which chunks are divided. */
  get fragment(): number {
    const fitting = Math.max(this.rate * LONGEST_MESSAGE, 1);
    const fragments = Math.ceil((CHUNK_SIZE * 8_000) / fitting);
    return Math.ceil(CHUNK_SIZE / Math.min(Math.max(fragments, 1), MOST_FRAGMENTS));
  }

  /** Returns whether a message may be sent now. */
  isReady(now: number): boolean {
    const isReady = this.pacer.isReady(now);
    this.waitsNow = !isReady;
    this.hasWaited ||= !isReady;
    return isReady;
  }

  /** Forgets that a message waited, because it may have been cancelled. */
  forgetWaiting(): void {
    this.waitsNow = false;
  }

  /** Returns when a message that waits can be sent. */
  readyAt(): number | undefined {
    return this.waitsNow ? this.pacer.readyAt() : undefined;
  }

  /** Records that a message of this length is sent. The headers add a twelfth. */
  take(length: number, now: number): void {
    this.pacer.take(length + Math.floor(length / 12), now);
  }

  /** Returns whether the receiver of the next message should be pinged. */
  wantsProbe(now: number): boolean {
    const isOpen = this.pinged && now < this.pinged.at + PROBE_LIFETIME;
    const interval = (this.waits[0] ?? 0) > TARGET ? NEXT_PROBE : PROBE_INTERVAL;
    return now >= this.pingedAt + interval && !isOpen;
  }

  /** Returns the nonce of a ping that is sent now. */
  probe(now: number): bigint {
    if (this.pinged) this.learn(PROBE_LIFETIME, now);
    this.pings = (this.pings + 1) >>> 0;
    this.pinged = { number: this.pings, at: now };
    this.pingedAt = now;
    return join(TIMED, this.pings);
  }

  /** Forgets what was learned about a busy line if nothing was sent for a while. */
  tend(now: number): void {
    const { pingedAt } = this;
    const isOld = pingedAt >= 0 && now >= pingedAt + FORGOTTEN_AFTER;
    if (this.rate < this.first && isOld) this.setRate(this.first, now);
  }

  /** Handles the answer to a ping. `shortest` has the shortest ways to the same peer. */
  onPong(nonce: bigint, shortest: Windowed, now: number): void {
    const [time, number] = halves(nonce);
    if (this.pinged?.number !== number) return;
    // An earlier release returns the nonce as it is. Then the whole round trip counts.
    const arrived = time === TIMED ? clock(now) : time;
    const way = (arrived - clock(this.pinged.at)) | 0;
    this.pinged = undefined;
    shortest.note(way, now);
    this.learn((way - (shortest.best ?? way)) / TICKS, now);
  }

  /** Adapts the rate after a ping has waited this long. */
  private learn(waits: number, now: number): void {
    this.waits = [waits, ...this.waits.slice(0, -1)];
    const queue = Math.min(...this.waits);
    const { hasWaited } = this;
    this.hasWaited = this.waitsNow;
    const thousandth = Math.floor(this.rate / 1_000);
    if (queue > TARGET) {
      const fall = Math.min(Math.floor(((queue - TARGET) * FALL) / TARGET), DEEPEST_FALL);
      if (!this.isFalling) this.limit = this.rate;
      this.isFalling = true;
      this.setRate(thousandth * (1_000 - fall), now);
    } else if (waits < TARGET && hasWaited) {
      this.isFalling = false;
      const isNear = Math.abs(this.rate - this.limit) < Math.floor(this.limit / 8);
      const pace = isNear ? RISE_NEAR_LIMIT : RISE;
      const rise = Math.floor(((TARGET - waits) * pace) / TARGET);
      this.setRate(thousandth * (1_000 + rise), now);
    }
  }
}

/** The first half of a nonce that asks for the time of arrival. */
const TIMED = 0x7469_6d65;
/** The clock in answers counts tenths of a millisecond. */
const TICKS = 10;

/**
 * Returns the nonce of the answer to a ping that has just arrived: the same, or with the time in its
 * first half if the ping asks for it.
 */
export function answer(nonce: bigint, now: number): bigint {
  const [first, number] = halves(nonce);
  return first === TIMED ? join(clock(now), number) : nonce;
}

const join = (first: number, second: number): bigint => (BigInt(first) << 32n) | BigInt(second);
const halves = (nonce: bigint): [number, number] => [
  Number(nonce >> 32n),
  Number(nonce & 0xffff_ffffn),
];

/** Returns a time on this viewer's clock. It begins again after five days. */
const clock = (now: number): number => Math.floor(now * TICKS) >>> 0;
