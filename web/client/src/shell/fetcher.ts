/**
 * Sends requests to the CDN, and passes on each body in pieces as it arrives. Each request ends
 * with exactly one `end` or `failed`, unless it is cancelled. If the track has several CDNs, a request
 * that fails goes to the next one.
 */
import { throwIfAborted } from "../compat/signals.js";
import { AVOIDED_FOR } from "../constants/agent/cdn/client.js";
import { PARTS } from "../constants/model/ids.js";
import type { FetchUpdate } from "../engine/types.js";
import { elsewhere } from "../media/backups.js";
import { isInParts, type ByteRange, type ObjectKey } from "../media/object.js";
import type { Descriptor, MasterTrack } from "../media/statement.js";
import type { EspalierOptions } from "../options.js";
import { RetryLimiter, serverOf, type Outcome } from "./retry-limiter.js";

/** Shorter bodies, in bytes, are not used to measure the rate, because latency dominates them. */
const TELLING_BODY = 64 * 1024;

export class Fetcher {
  /** The channel's tracks. */
  tracks: readonly MasterTrack[] = [];
  /** Until when each server is asked after the others. */
  readonly #avoided = new Map<string, number>();
  /** The highest rate of a single request in bit/s, or 0 if no body was long enough. */
  fastestBps = 0;
  readonly #running = new Map<number, AbortController>();
  readonly retryLimiter = new RetryLimiter();

  constructor(
    private readonly tell: (id: number, update: FetchUpdate) => void,
    private readonly resolve: (uri: string, object: ObjectKey) => string | Promise<string>,
    private readonly request: (uri: string, init: RequestInit) => Promise<Response>,
  ) {}

  start(id: number, uri: string, range: ByteRange | undefined, object: ObjectKey): void {
    const abort = new AbortController();
    this.#running.set(id, abort);
    void this.#run(id, uri, range, object, abort.signal);
  }

  cancel(id: number): void {
    this.#running.get(id)?.abort();
    this.#running.delete(id);
  }

  close(): void {
    for (const id of [...this.#running.keys()]) this.cancel(id);
  }

  async #run(
    id: number,
    uri: string,
    range: ByteRange | undefined,
    object: ObjectKey,
    signal: AbortSignal,
  ): Promise<void> {
    const tell = (update: FetchUpdate) => {
      if (this.#running.has(id)) this.tell(id, update);
    };
    let read = 0;
    try {
      const [first = uri, ...others] = this.#addresses(await this.resolve(uri, object), object);
      const permit = await this.retryLimiter.permit(first, signal, isInParts(object.track));
      tell({ type: "sent" });
      const asked = performance.now();
      const headers = headersFor(range);
      const { status, body } = await this.#ask(first, others, permit, { headers, signal });
      tell({ type: "started", partial: status === 206 });
      const reader = body.getReader();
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
      tell({ type: "failed", reason: error instanceof Error ? error.message : "request failed" });
    }
    this.#running.delete(id);
  }

  /** Returns the URLs of an object in the order in which to try them. */
  #addresses(uri: string, object: ObjectKey): string[] {
    const track = this.tracks.find(({ index }) => index === object.track % PARTS);
    const now = performance.now();
    const until = (one: string): number => Math.max(now, this.#avoided.get(serverOf(one)) ?? 0);
    const all = [uri, ...(track ? elsewhere(uri, track) : [])];
    return all.sort((one, other) => until(one) - until(other));
  }

  /** Returns the first good answer. A server that is in its back-off is left out. */
  async #ask(
    address: string,
    others: readonly string[],
    permit: Outcome,
    init: RequestInit & { signal: AbortSignal },
  ): Promise<{ status: number; body: ReadableStream<Uint8Array> }> {
    let failure: unknown;
    try {
      const { status, body, headers } = await this.request(address, init);
      permit(status < 500 && status !== 429, headers.get("Retry-After"));
      if ((status === 200 || status === 206) && body) return { status, body };
      // Nobody reads the body, which would keep the connection busy.
      body?.cancel().catch(() => undefined);
      failure = new Error(`status ${status}`);
    } catch (error) {
      permit(init.signal.aborted ? undefined : false);
      throwIfAborted(init.signal);
      failure = error;
    }
    this.#avoided.set(serverOf(address), performance.now() + AVOIDED_FOR);
    for (const [place, next] of others.entries()) {
      const allowed = this.retryLimiter.now(next);
      if (allowed) return this.#ask(next, others.slice(place + 1), allowed, init);
    }
    throw failure;
  }
}

/** Fetches an object without an engine. */
export async function fetchWhole(
  { key, uri, byteRange: range }: Descriptor,
  { resolve, request = fetch }: Pick<EspalierOptions, "resolve" | "request">,
): Promise<Uint8Array> {
  const answer = await request((await resolve?.(uri, key)) ?? uri, { headers: headersFor(range) });
  if (!answer.ok) throw new Error(`status ${answer.status}`);
  const skipped = answer.status === 206 ? 0 : range?.offset;
  return new Uint8Array(await answer.arrayBuffer(), skipped, range?.length);
}

const headersFor = (range: ByteRange | undefined): HeadersInit =>
  range ? { Range: `bytes=${range.offset}-${range.offset + range.length - 1}` } : {};
