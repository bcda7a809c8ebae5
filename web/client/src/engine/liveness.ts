/**
 * Tracks whether a neighbour is alive. Any received byte proves it. After a silence, a
 * ping asks for an answer. Silence counts only while something is expected, so idle links stay silent.
 */
import {
  DEAD_AFTER,
  FIRST_INTERVAL,
  IDLE_INTERVAL,
  LAN_ROUND_TRIP,
  PING_AFTER,
  PING_AGAIN_AFTER,
  RTT_INTERVAL,
  SILENT_AFTER,
} from "../constants/core/liveness.js";
import { encodePing } from "./frame.js";

export type Health = "alive" | "silent" | "dead";

export class Liveness {
  /** Whether the neighbour is a source, or would be if another source failed. */
  isSource = true;
  /** Whether the link is in use, so that its silence always counts. */
  #isWatched = true;
  /** From when on its silence counts. It is infinite while nothing is expected. */
  #expectedSince: number;
  #pinged: { nonce: bigint; at: number } | undefined;
  /** When the first ping since the last answer was sent. */
  unansweredSince: number | undefined;
  rtt: number | undefined;
  /** The shortest round trip. It shows the distance, whatever queues there are. */
  shortestRtt: number | undefined;

  readonly #opened: number;

  constructor(public heard: number) {
    this.#opened = this.#expectedSince = heard;
  }

  /** Whether the neighbour is so near that it may share this peer's line. */
  get isNear(): boolean {
    return (this.shortestRtt ?? Infinity) < LAN_ROUND_TRIP;
  }

  onBytes(now: number): void {
    this.heard = Math.max(this.heard, now);
    if (!this.#isWatched) this.#expectedSince = Infinity;
  }

  /** Records that this peer has asked something, so that the silence counts until the next byte. */
  expect(now: number): void {
    if (this.#expectedSince === Infinity) this.#expectedSince = now;
  }

  /** A link that comes into use is pinged at once. */
  setRole(isSource: boolean, isWatched: boolean, now: number): void {
    [this.isSource, this.#isWatched] = [isSource, isWatched];
    if (isWatched) this.expect(Math.max(0, now - PING_AFTER));
  }

  get #silentSince(): number {
    return Math.max(this.#expectedSince, this.heard);
  }

  /** Returns when the ping was sent, if it is the newest. The first half of the nonce may be a time. */
  onPong(nonce: bigint, now: number): number | undefined {
    if (!this.#pinged || BigInt.asUintN(32, this.#pinged.nonce ^ nonce) !== 0n) return undefined;
    const sample = Math.max(0, now - this.#pinged.at);
    this.shortestRtt = Math.min(this.shortestRtt ?? sample, sample);
    // Smoothed as in RFC 6298: a new sample has a weight of 1/8.
    this.rtt = this.rtt === undefined ? sample : this.rtt - this.rtt / 8 + sample / 8;
    return this.#pinged.at;
  }

  #nextPing(): number {
    if (!this.#pinged) return 0;
    const { at } = this.#pinged;
    const silence = this.isSource ? PING_AFTER : SILENT_AFTER;
    const unheard = at >= this.#silentSince ? at + PING_AGAIN_AFTER : this.#silentSince + silence;
    const longest = this.#isWatched ? RTT_INTERVAL : IDLE_INTERVAL;
    const interval = Math.min(Math.max(at - this.#opened, FIRST_INTERVAL), longest);
    return Math.min(unheard, at + interval);
  }

  takePing(nonce: bigint, now: number): Uint8Array<ArrayBuffer> | undefined {
    if (now < this.#nextPing()) return undefined;
    this.#pinged = { nonce, at: now };
    this.unansweredSince ??= now;
    this.expect(now);
    return encodePing({ type: "ping", nonce });
  }

  health(now: number): Health {
    const silence = now - this.#silentSince;
    if (silence >= DEAD_AFTER) return "dead";
    return silence >= SILENT_AFTER ? "silent" : "alive";
  }

  timeout(now: number): number {
    const change = this.#silentSince + (this.health(now) === "alive" ? SILENT_AFTER : DEAD_AFTER);
    return Math.min(this.#nextPing(), Math.max(change, now));
  }
}
