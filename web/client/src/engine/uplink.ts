/**
 * Learns how fast the uplink may send, and paces what is sent to children.
 *
 * It does the same as `peer/core/src/uplink.rs`, which explains the method. Times are in ms, and
 * rates in bit/s on the wire. Private members have `#` names, which the bundler can shorten.
 */
import { BEHIND } from "../constants/core/backlog.js";
import { SILENT_AFTER } from "../constants/core/liveness.js";
import { LINE_MEMORY } from "../constants/core/timing.js";
import {
  ACKNOWLEDGED,
  ASYMMETRY,
  AT_ONCE,
  CARRIED_OVER,
  DEEPEST_FALL,
  FALL,
  FIRST,
  FIRST_RISE,
  IDLE,
  IN_USE,
  LONGEST_MESSAGE,
  LOWEST,
  MOST_FRAGMENTS,
  NEAR_RISE,
  OVERDUE,
  PING_INTERVAL,
  PROBES,
  PROBE_INTERVAL,
  READING,
  REPORTED_OVER,
  RISE,
  TARGET,
} from "../constants/core/uplink.js";
import { PRECISION } from "../constants/core/uplink/noise.js";
import { TICK, TIMED } from "../constants/core/uplink/nonce.js";
import { MEMORY } from "../constants/core/uplink/throughput.js";
import { TOLERANCE } from "../constants/core/uplink/unanswered.js";
import { CHUNK_SIZE } from "../constants/media/limits.js";
import { Lag } from "./lag.js";
import { TokenBucket } from "./pacer.js";
import { Windowed } from "./windowed.js";

/** {@link AT_ONCE} where timers fire once a second, so that mostly the answers to pings let it send. */
const AT_ONCE_THROTTLED = 100;

interface Probe {
  readonly number: number;
  readonly at: number;
  /** The bytes that were sent since the ping before, and the time since that one. */
  readonly bytes: number;
  readonly span: number;
}

export class Uplink {
  pacer = new TokenBucket(0, 0, 0);
  #offer = 0;
  /** The rate below which this viewer can serve nobody; 0 if the stream has stripes. */
  #needed = 0;
  #rate = 0;
  #best = new Windowed(REPORTED_OVER, Math.max);
  /** The highest rate at which data has passed the uplink between two pings. */
  readonly #carried = new Windowed(CARRIED_OVER, Math.max);
  /** The bytes that were sent since the last ping. */
  #sent = 0;
  /** When the last message was sent, and the bytes that were received since then. */
  #sentAt = 0;
  #received = 0;
  /** When data from the CDN arrived last. */
  #readAt = -Infinity;
  /** Whether the rate is still rising to the first one. */
  #isCautious = false;
  /** When to begin a second time; infinite once that was done. */
  #restartAt: number | undefined;
  /** Whether a ping has ever waited. */
  #hasQueued = false;
  /** Whether pings have ever shown a queue beyond doubt. */
  #wasFull = false;
  /** How long data waited at the last pings, the newest first. */
  #waits: readonly number[] = Array.from({ length: PROBES }, () => 0);
  /** The part of each wait that is taken for noise, and the last wait with it. */
  #noise = 0;
  #lastWait = 0;
  /** The highest rate that has ever passed without a queue. */
  #proven = 0;
  /** The last probe that was not answered. */
  #probe: Probe | undefined;
  #probes = 0;
  #probedAt = -Infinity;
  /** The number of pings, probes included, and when the next one is due. */
  #pings = 0;
  #nextPing = 0;
  /** The pings after the last one that was answered. */
  #unanswered: (readonly [number: number, due: number])[] = [];
  /** While an answer is overdue: when to ping another neighbour. */
  pausedUntil: number | undefined;
  /** The bytes that have waited since the uplink was full for the first time, and how long. */
  #throughput = { bytes: 0, time: 0 };
  /** When the rate was last in use, or was raised for another try. */
  #usedAt: number | undefined;
  /** Whether data has waited for the pacer since the last answer, and whether it does so now. */
  #hasWaited = false;
  waitsNow = false;
  /** Whether the pacer has held back the next message. */
  #isHeld = false;

  constructor(
    private readonly isLimited: boolean,
    private readonly lag = new Lag(),
  ) {}

  /** Sets the upload that the peer has offered to the orchestrator. */
  setOffer(offer: number, now: number): void {
    if (offer === this.#offer) return;
    this.#offer = offer;
    this.#setRate(this.#first, now);
  }

  /** The rate to begin with. */
  get #first(): number {
    if (this.isLimited || this.#offer === 0) return this.#offer;
    return Math.max(Math.min(this.#offer, FIRST), this.#needed);
  }

  /** Sets the rate that one child needs. The uplink claims it until pings show that the line is slower. */
  need(needed: number, now: number): void {
    const [before, isUntried] = [this.#first, this.#needed === 0 || !this.#hasQueued];
    this.#needed = needed;
    if (isUntried && this.#first > Math.max(before, this.#rate)) this.#beginAgain(now);
    else if (this.#isCautious && this.#first < before) {
      this.#best = new Windowed(REPORTED_OVER, Math.max);
      this.#setRate(this.#rate, now);
    }
  }

  /** Lets a narrow line begin slowly. Too much data in its uplink would delay its download. */
  begin(downloadBps: number, now: number): void {
    const rate = Math.floor(downloadBps / ASYMMETRY);
    if (this.#probedAt >= 0 || this.isLimited || rate >= this.#rate) return;
    this.#isCautious = true;
    this.#setRate(Math.max(rate, FIRST / 4), now);
  }

  #setRate(rate: number, now: number): void {
    const most = this.isLimited || this.#offer === 0 ? this.#offer : Infinity;
    this.#rate = Math.min(Math.max(rate, LOWEST), most);
    const { isThrottled, usual, slack } = this.lag;
    const atOnce = isThrottled
      ? AT_ONCE_THROTTLED
      : AT_ONCE + Math.floor(Math.max(Math.min(usual, TARGET) * 2, slack / 2));
    const burst = Math.floor((this.#rate * atOnce) / 8_000);
    if (this.pacer.rateBps === 0) this.pacer = new TokenBucket(this.#rate, burst, now);
    else this.pacer.configure(this.#rate, burst, now);
    this.#best.note(this.#isCautious ? this.#first : this.#rate, now);
  }

  /**
   * The rate that the uplink can spare. Once data has waited, it is an eighth below the best rate, which
   * is a little more than the line carries. A line that varies counts with its mean, and so does that of a loaded device.
   */
  get spareBps(): number {
    const best = this.#best.best ?? this.#rate;
    const isAtLimit = this.isLimited && best === this.#offer;
    const { bytes, time } = this.#throughput;
    const mean = time < MEMORY / 20 ? best : (bytes * 8_400) / time;
    const least = best / (this.lag.isLoaded ? 8 : 2);
    const spare = Math.min(Math.floor(Math.max(mean, least)), Math.floor(best / 8) * 7);
    return this.#hasQueued && !isAtLimit ? spare : best;
  }

  /** Whether the uplink sends a chunk soon enough to help a neighbour. */
  get hasSpare(): boolean {
    return this.spareBps >= FIRST / 3;
  }

  /** Whether data has lately waited even at the lowest rate. */
  get isExhausted(): boolean {
    return this.#hasQueued && this.#best.best === LOWEST;
  }

  /** How many bytes a link needs in flight at this rate. They cannot be cancelled any more. */
  get mostInFlight(): number {
    return Math.max(this.#rate / 40, BEHIND * 1.5);
  }

  /** Whether the uplink may be one of the slowest. */
  get isSlow(): boolean {
    return this.#rate <= FIRST;
  }

  /** Whether the uplink has yet to show that it carries more than acknowledgements. */
  get isUnproven(): boolean {
    return this.isSlow && this.#proven < FIRST / 3;
  }

  /** The size of the messages into which chunks are divided. */
  get fragment(): number {
    const fitting = Math.max(this.#rate * Math.max(LONGEST_MESSAGE, this.lag.slack >> 1), 1);
    const fragments = Math.ceil((CHUNK_SIZE * 8_000) / fitting);
    return Math.ceil(CHUNK_SIZE / Math.min(Math.max(fragments, 1), MOST_FRAGMENTS));
  }

  /** Returns whether a message may be sent now. */
  isReady(now: number): boolean {
    const nextPing = now < this.#nextPing ? this.#nextPing : now + PING_INTERVAL;
    this.#unanswered = this.#unanswered.filter(([, due]) => now < due + SILENT_AFTER);
    this.pausedUntil = this.#unanswered.some(([, due]) => now > due) ? nextPing : undefined;
    const isReady = this.pacer.isReady(now) && !this.pausedUntil;
    this.waitsNow = !isReady;
    this.#hasWaited ||= !isReady;
    this.#isHeld ||= !isReady;
    return isReady;
  }

  /** Forgets that a message waited, because it may have been cancelled. */
  forgetWaiting(): void {
    this.waitsNow = false;
  }

  /** Returns when a message that waits can be sent. */
  readyAt(): number | undefined {
    return this.waitsNow ? (this.pausedUntil ?? this.pacer.readyAt()) : undefined;
  }

  /** Records that media have arrived. Their acknowledgements do not count against a viewer's limit. */
  receive(length: number): void {
    if (!this.isLimited || this.#rate < this.#offer) this.#received += length;
  }

  /** Records that media have arrived from the CDN. */
  read(length: number, now: number): void {
    this.#readAt = now;
    this.receive(length);
  }

  /**
   * Records that a message of this length is sent, and the acknowledgements before it. The headers
   * add a twelfth.
   */
  take(length: number, now: number): void {
    const acknowledgements = Math.min(this.#received / ACKNOWLEDGED, length / 3);
    const bytes = wireCost(length) + Math.floor(acknowledgements);
    this.#received = 0;
    this.pacer.take(bytes, now);
    this.#sent += bytes;
    if (this.#wasFull || (this.#hasQueued && this.lag.isLoaded))
      this.#note(bytes, now - this.#sentAt);
    this.#sentAt = now;
    this.#isHeld = false;
  }

  /** Counts a message for the mean if it has waited, or leaves together with the one before. */
  #note(bytes: number, pause: number): void {
    const mean = this.#throughput;
    if (pause > 0 && !(this.#isHeld && pause < SILENT_AFTER)) return;
    const total = mean.time + pause;
    mean.bytes = Math.floor(((mean.bytes + bytes) * MEMORY) / Math.max(total, MEMORY));
    mean.time = Math.min(total, MEMORY);
  }

  /** Returns whether a neighbour should be pinged before the next message. */
  wantsPing(now: number): boolean {
    return this.#wantsProbe(now) || (this.#isHeld && now >= this.#nextPing);
  }

  #wantsProbe(now: number): boolean {
    const isOpen = this.#probe && now < this.#probe.at + SILENT_AFTER;
    const interval = (this.#waits[0] ?? 0) > TARGET ? PROBE_INTERVAL / 2 : PROBE_INTERVAL;
    return now >= this.#probedAt + interval * (this.#isHeld ? 1 : OVERDUE) && !isOpen;
  }

  /** Returns which of the neighbours gets the next ping. Idle links take turns if there are enough. */
  turn(neighbours: readonly (readonly [string, { inFlight: number }])[]): string | undefined {
    const most = Math.max(Math.min(...neighbours.map(([, link]) => link.inFlight)), IDLE);
    const idle = neighbours.filter(([, link]) => link.inFlight <= most);
    const isLate = (this.#waits[0] ?? 0) > TARGET || this.pausedUntil;
    const among = idle.length > (isLate ? 1 : 0) ? idle : neighbours;
    const further = Math.max(0, this.#unanswered.length - (this.#probe ? 1 : 0));
    return among[(this.#probes + further) % among.length]?.[0];
  }

  /** Returns the nonce of a ping that is sent now, on a link with this round trip. */
  ping(rtt: number | undefined, now: number): bigint {
    let number = ~++this.#pings >>> 0;
    this.#nextPing = now + PING_INTERVAL + this.lag.slack * 4;
    if (this.#wantsProbe(now)) {
      if (this.#probe) this.#learn(this.#probe, SILENT_AFTER, now);
      number = ++this.#probes >>> 0;
      this.#probe = { number, at: now, bytes: this.#sent, span: now - this.#probedAt };
      this.#sent = 0;
      this.#probedAt = now;
      this.#usedAt ??= now;
    }
    if (rtt !== undefined && (this.#hasQueued || this.isSlow))
      this.#unanswered.push([
        number,
        now + rtt + TOLERANCE + Math.max(this.lag.usual, this.lag.slack) * 2,
      ]);
    return join(TIMED, number);
  }

  /** Begins again after the first deep fall, which a neighbour's own start may have caused. */
  #restart(now: number): void {
    const first = this.#first;
    const useful = first > FIRST && !this.isLimited ? first * 0.75 : Math.min(first, FIRST) / 3;
    if (this.#isCautious || this.#rate >= useful) return;
    this.#restartAt ??= now + REPORTED_OVER;
    if (now < this.#restartAt) return;
    this.#restartAt = Infinity;
    this.#beginAgain(now);
  }

  #beginAgain(now: number): void {
    [this.#isCautious, this.#hasQueued, this.#wasFull] = [true, false, false];
    this.#waits = this.#waits.map(() => 0);
    this.#throughput = { bytes: 0, time: 0 };
    this.#setRate(this.#rate, now);
  }

  /** Forgets what was learned about a busy line if little was sent for a while. */
  tend(now: number): void {
    this.#restart(now);
    const isLow = this.#rate < this.#first;
    if (!(isLow || this.lag.isLoaded) || now < (this.#usedAt ?? now) + LINE_MEMORY) return;
    this.#usedAt = now;
    if (this.lag.isLoaded) this.#throughput.time /= 2;
    if (isLow) this.#setRate(Math.min(Math.max(this.#proven, this.#rate * 2), this.#first), now);
  }

  /**
   * Returns the nonce of the answer to a ping that has just arrived: the same, or with the time in
   * its first half if the ping asks for it. The time is odd while this viewer reads from the CDN, or lags.
   */
  answer(nonce: bigint, now: number): bigint {
    const [first, number] = halves(nonce);
    const isLate = now < this.#readAt + READING || this.lag.usual > TARGET * 2;
    const time = clock(now) - (clock(now) % 2) + Number(isLate);
    return first === TIMED ? join(time, number) : nonce;
  }

  /** Handles the answer to a ping that checks a link. If the uplink was idle, all of its wait is noise. */
  onLinkPong(nonce: bigint, sent: number, shortest: Windowed, now: number): void {
    const isLate = noteWay(nonce, sent, shortest, now) > this.#noise + PRECISION;
    if (isLate && sent > this.#sentAt + READING && !saysReading(nonce)) this.#raiseNoise();
  }

  #raiseNoise(): void {
    this.#noise = Math.min(this.#noise + TARGET / 2, TARGET * 2);
  }

  /** Handles the answer to a ping. `shortest` has the shortest ways to the same peer. */
  onPong(nonce: bigint, shortest: Windowed, now: number): void {
    const [, number] = halves(nonce);
    this.#unanswered.splice(0, this.#unanswered.findIndex(([it]) => it === number) + 1);
    const probe = this.#probe;
    if (probe?.number !== number) return;
    this.#probe = undefined;
    const waited = Math.max(
      noteWay(nonce, probe.at, shortest, now),
      now - probe.at - SILENT_AFTER / 2,
    );
    const { usual, slack, isLoaded } = this.lag;
    const waits = Math.max(0, waited - (slack || usual * 2));
    if (isLoaded && !this.#isCautious && waited > TARGET + slack / 2) this.#hasWaited = false;
    // Neighbours that are busy or on narrow lines say so all the time, and would hide this viewer's own queue.
    const isUnsure = this.#isCautious || isLoaded;
    if (!saysReading(nonce) || waits <= TARGET + this.#noise || (isUnsure && waits > READING))
      this.#learn(probe, waits, now);
  }

  /** Learns from a wait how much noise there is, and returns the rest. */
  #withoutNoise({ bytes, span }: Probe, waited: number): number {
    const sending = (bytes * 8_000) / Math.max(this.#best.best ?? 0, 1);
    if (this.#lastWait - waited > Math.max(0, span - sending) + PRECISION) this.#raiseNoise();
    else this.#noise = Math.max(0, this.#noise - TARGET / 30);
    this.#lastWait = waited;
    return Math.max(0, waited - this.#noise);
  }

  /** Doubles the rate of a narrow line after each punctual ping, until pings are late. */
  #riseToFirst(now: number): void {
    const [wait = 0, before = 0] = this.#waits;
    const queue = Math.min(wait, before);
    let rate = this.#rate;
    if (isLong(wait) || queue > TARGET * 3) {
      [this.#hasQueued, this.#best] = [true, new Windowed(REPORTED_OVER, Math.max)];
      rate = Math.floor(rate / (isLong(wait) || queue > PROBE_INTERVAL ? 8 : 2));
    } else if (wait <= TARGET * 3 && this.#hasWaited) {
      this.#hasWaited = false;
      rate = Math.min(this.#first, rate * 2);
    }
    this.#isCautious = !this.#hasQueued && rate < this.#first;
    this.#setRate(rate, now);
  }

  /** Returns the highest rise after a ping with this round trip, before which this rate has passed. */
  #rise(roundTrip: number, passed: number): number {
    if (this.#wasFull) return RISE;
    if (roundTrip < TARGET) return NEAR_RISE;
    return passed >= Math.floor(this.#rate / 2) ? FIRST_RISE : RISE;
  }

  /** Adapts the rate after a ping has waited this long. */
  #learn(probe: Probe, waited: number, now: number): void {
    const passed = Math.floor((probe.bytes * 8_000) / (probe.span + waited));
    // So little, such as sound alone, never raises the rate. Noise must not lower it either.
    if (!this.#hasWaited && passed < LOWEST && !isLong(waited)) return;
    if (this.#hasWaited && passed >= Math.floor(this.#rate / IN_USE)) this.#usedAt = now;
    const waits = this.#withoutNoise(probe, waited);
    if (waits <= TARGET) this.#proven = Math.max(this.#proven, passed);
    this.#carried.note(Math.min(passed, this.#rate), now);
    this.#waits = [waits, ...this.#waits.slice(0, -1)];
    if (this.#isCautious) {
      this.#riseToFirst(now);
      return;
    }
    const queue = Math.min(...this.#waits);
    const hasWaited = this.#hasWaited;
    this.#hasWaited = this.waitsNow;
    const before = this.#waits.slice(1);
    const isShrinking = before.every((earlier) => waits < earlier);
    const safe = Math.floor((this.#carried.best ?? 0) / 8) * 7;
    const changed = (perMille: number): number => Math.floor(this.#rate / 1_000) * perMille;
    let rate = Math.max(safe, this.#rate);
    const rise = this.#rise(now - probe.at, passed);
    const isFull = queue > TARGET || Math.min(waits, before[0] ?? 0) > TARGET + this.#noise * 2;
    const isUsed = hasWaited && passed >= Math.floor(this.#rate / IN_USE);
    if (this.#waits.slice(0, 2).every(isLong)) rate = changed(1_000 - DEEPEST_FALL) / 2;
    else if (queue > TARGET && !isShrinking)
      rate = changed(1_000 - Math.min(part(queue, FALL), DEEPEST_FALL));
    else if (!this.#wasFull && !isFull)
      rate = isUsed && waits <= TARGET ? changed(1_000 + rise) : this.#rate;
    else if (waits > TARGET) rate = Math.min(Math.max(safe, changed(1_000 - FALL)), this.#rate);
    else if ((before[0] ?? 0) > TARGET) rate = this.#rate;
    else if (isUsed) rate = Math.max(safe, changed(1_000 + part(TARGET - waits, rise)));
    this.#hasQueued ||= waits > TARGET;
    // The fast rise has gone beyond what the line carries.
    if (!this.#wasFull && isFull)
      [this.#wasFull, this.#best] = [true, new Windowed(REPORTED_OVER, Math.max)];
    this.#setRate(rate, now);
  }
}

/** Returns a nonce that asks for the time of arrival, with the second half of this number. */
export const timed = (number: bigint): bigint => join(TIMED, halves(number)[1]);

/** Records how long a ping was on its way. Returns by how much that exceeds the shortest way. */
function noteWay(nonce: bigint, sent: number, shortest: Windowed, now: number): number {
  const [time] = halves(nonce);
  const way = (time - clock(sent)) | 0;
  shortest.note(way, now);
  return (way - (shortest.best ?? way)) / ticksPerMs;
}

/** Whether an answer says that its sender reads from the CDN. */
const saysReading = (nonce: bigint): boolean => halves(nonce)[0] % 2 === 1;

const isLong = (wait: number): boolean =>
  wait > PROBE_INTERVAL && wait < SILENT_AFTER - PROBE_INTERVAL;

/** Returns `pace` for each {@link TARGET} in this time. */
const part = (ms: number, pace: number): number => Math.floor((ms * pace) / TARGET);

/** Unlike a tick, this is a whole number, so whole milliseconds are converted exactly. */
const ticksPerMs = 1 / TICK;

const join = (first: number, second: number): bigint => (BigInt(first) << 32n) | BigInt(second);
const halves = (nonce: bigint): [number, number] => [
  Number(nonce >> 32n),
  Number(nonce & 0xffff_ffffn),
];

/** Returns a time on this viewer's clock. It begins again after five days. */
const clock = (now: number): number => Math.floor(now * ticksPerMs) >>> 0;

const wireCost = (length: number): number => length + Math.floor(length / 12);
