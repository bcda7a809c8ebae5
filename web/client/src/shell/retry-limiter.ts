/**
 * Limits the requests to failing servers, for all readers together. One request at a time tries
 * again, after a delay that doubles. The others wait for its result. A request for a part is
 * urgent: it waits until at most a second after the beginning of the last attempt. No request is
 * sent before the time that the server has named in `Retry-After`.
 */
import { throwIfAborted } from "../compat/signals.js";
import {
  FIRST_WAIT,
  LONGEST_ASKED,
  LONGEST_WAIT,
  URGENT_WAIT,
} from "../constants/agent/retry_limiter.js";
import { Backoff } from "./backoff.js";

interface Failing {
  readonly backoff: Backoff;
  /** When the server may be tried again, or Infinity while a request tries it. */
  until: number;
  /** When the last attempt began. */
  last: number;
  /** Until when the server has asked to wait. */
  asked: number;
}

/**
 * Permission to send a request to a server. It must be called with whether the server answered, or
 * with `undefined` if the request was given up. `retryAfter` is that header of a refusal.
 */
export type Outcome = (answered: boolean | undefined, retryAfter?: string | null) => void;

/** Returns how long `Retry-After` asks to wait, in ms. It has a number of seconds or a date. */
function waitOf(value: string): number {
  const ms = /^\d+$/.test(value) ? Number(value) * 1_000 : Date.parse(value) - Date.now();
  return ms > 0 ? Math.min(ms, LONGEST_ASKED) : 0;
}

export const serverOf = (uri: string): string => new URL(uri, globalThis.location.href).host;

export class RetryLimiter {
  readonly #failing = new Map<string, Failing>();
  #waiting: (() => void)[] = [];

  /** Waits until a request to the server is allowed. Rejects if the signal is aborted. */
  async permit(uri: string, signal: AbortSignal, isUrgent = false): Promise<Outcome> {
    for (;;) {
      throwIfAborted(signal);
      const left = this.#left(uri, isUrgent);
      if (left <= 0) return this.#take(uri);
      await this.#change(left, signal);
    }
  }

  /** Returns permission for a request if it is allowed at once. */
  now(uri: string): Outcome | undefined {
    return this.#left(uri, false) > 0 ? undefined : this.#take(uri);
  }

  /** Returns how long a request must wait, in ms. */
  #left(uri: string, isUrgent: boolean): number {
    const { until = 0, last = 0, asked = 0 } = this.#failing.get(serverOf(uri)) ?? {};
    const earliest = isUrgent ? Math.min(until, last + URGENT_WAIT) : until;
    return Math.max(earliest, asked) - performance.now();
  }

  #take(uri: string): Outcome {
    const server = serverOf(uri);
    const failing = this.#failing.get(server);
    if (failing) [failing.until, failing.last] = [Infinity, performance.now()];
    return (answered, retryAfter) => {
      this.#end(server, answered, waitOf(retryAfter ?? ""));
    };
  }

  #change(after: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      const timer = after < Infinity ? setTimeout(wake, after) : undefined;
      this.#waiting.push(wake);
      signal.addEventListener("abort", wake);
    });
  }

  #end(server: string, answered: boolean | undefined, wait: number): void {
    const now = performance.now();
    const known = this.#failing.get(server);
    // An answered request may have been sent before the one that was refused.
    if (answered && (known?.asked ?? 0) <= now) this.#failing.delete(server);
    else if (answered === false) {
      const backoff = new Backoff(FIRST_WAIT, LONGEST_WAIT);
      const failing = known ?? { backoff, until: Infinity, last: now, asked: 0 };
      failing.asked = Math.max(failing.asked, now + wait);
      // Requests that ran at the same time also fail at the same time. That counts as one failure.
      if (failing.until <= now || failing.until === Infinity)
        failing.until = now + failing.backoff.next();
      this.#failing.set(server, failing);
    } else if (known?.until === Infinity) known.until = now;
    for (const wake of this.#waiting.splice(0)) wake();
  }
}
