/**
 * Sends requests to the CDN, and passes on each body in pieces as it arrives. Each request ends
 * with exactly one `end` or `failed`, unless it is cancelled.
 */
import type { FetchUpdate } from "../engine/types.js";
import { isInParts, type ByteRange, type ObjectKey } from "../media/object.js";
import { RetryLimiter, type Outcome } from "./retry-limiter.js";

/** Shorter bodies, in bytes, are not used to measure the rate, because latency dominates them. */
const TELLING_BODY = 64 * 1024;

export class Fetcher {
  /** The highest rate of a single request in bit/s, or 0 if no body was long enough. */
  fastestBps = 0;
  private readonly running = new Map<number, AbortController>();
  readonly retryLimiter = new RetryLimiter();

  constructor(
    private readonly tell: (id: number, update: FetchUpdate) => void,
    private readonly resolve: (uri: string, object: ObjectKey) => string | Promise<string>,
    private readonly request: (uri: string, init: RequestInit) => Promise<Response>,
  ) {}

  start(id: number, uri: string, range: ByteRange | undefined, object: ObjectKey): void {
    const abort = new AbortController();
    this.running.set(id, abort);
    void this.run(id, uri, range, object, abort.signal);
  }

  cancel(id: number): void {
    this.running.get(id)?.abort();
    this.running.delete(id);
  }

  close(): void {
    for (const id of [...this.running.keys()]) this.cancel(id);
  }

  private async run(
    id: number,
    uri: string,
    range: ByteRange | undefined,
    object: ObjectKey,
    signal: AbortSignal,
  ): Promise<void> {
    const tell = (update: FetchUpdate) => {
      if (this.running.has(id)) this.tell(id, update);
    };
    let read = 0;
    let outcome: Outcome | undefined;
    try {
      const address = await this.resolve(uri, object);
      outcome = await this.retryLimiter.permit(address, signal, isInParts(object.track));
      tell({ type: "sent" });
      const asked = performance.now();
      const last = range && range.offset + range.length - 1;
      const headers: HeadersInit = range ? { Range: `bytes=${range.offset}-${last ?? ""}` } : {};
      const answer = await this.request(address, { headers, signal });
      outcome(answer.status < 500 && answer.status !== 429, answer.headers.get("Retry-After"));
      outcome = undefined;
      if ((answer.status !== 200 && answer.status !== 206) || !answer.body) {
        // Nobody reads the body, which would keep the connection busy.
        answer.body?.cancel().catch(() => undefined);
        throw new Error(`status ${answer.status}`);
      }
      tell({ type: "started", partial: answer.status === 206 });
      const reader = answer.body.getReader();
      for (;;) {
        const { done, value } = await reader.read();
        if (done) break;
        read += value.length;
        tell({ type: "body", bytes: value });
      }
      if (read >= TELLING_BODY)
        this.fastestBps = Math.max(
          this.fastestBps,
          (read * 8_000) / Math.max(1, performance.now() - asked),
        );
      tell({ type: "end" });
    } catch (error) {
      outcome?.(signal.aborted ? undefined : false);
      tell({ type: "failed", reason: error instanceof Error ? error.message : "request failed" });
    }
    this.running.delete(id);
  }
}
