/**
 * Builds the response to a request for a segment: from the tree, or else from the CDN. It runs in the
 * page or in the service worker, and talks to the page's viewer through a port.
 */
import { lastOf } from "../compat/arrays.js";
import { reasonOf } from "../compat/signals.js";
import { joined } from "../players/joined.js";
import { leadsElsewhere } from "../players/urls.js";
import type { Asked, Bytes, Reply, Report } from "./messages.js";

/** How long the viewer may take for its first reply, and for each further one, in ms. */
const SILENCE_MS = { first: 500, later: 2_500 };
/** The time between two slices of a body, in ms. Players measure the network by their progress. */
const SLICE_MS = 50;
const TYPES = new Map([
  ["ts", "video/mp2t"],
  ["aac", "audio/aac"],
  ["webm", "video/webm"],
  ["vtt", "text/vtt"],
]);

type Chunks = AsyncGenerator<Uint8Array<ArrayBuffer>, void>;
/** Sends the player's request to the CDN. */
export type Network = (signal: AbortSignal) => Promise<Response>;

/** One request of the player. */
export class Exchange {
  /** Whether the viewer has said that the request is not for its stream. */
  isUnrelated = false;
  private readonly stop = new AbortController();
  private readonly port: MessagePort;
  private readonly replies: ReadableStreamDefaultReader<Reply>;
  private patience = SILENCE_MS.first;

  constructor(
    private readonly request: Request,
    ask: (asked: Asked, port: MessagePort) => void,
    private readonly network: Network,
    /** Called if the viewer does not reply in time. */
    private readonly silent?: () => void,
  ) {
    const { port1, port2 } = new MessageChannel();
    this.port = port1;
    const start = (replies: ReadableStreamDefaultController<Reply>): void => {
      port1.onmessage = ({ data }: MessageEvent<Reply>) => {
        if (!this.stop.signal.aborted) replies.enqueue(data);
      };
      this.failOnAbort(replies);
    };
    this.replies = new ReadableStream({ start }).getReader();
    const { url, headers, credentials, signal } = request;
    signal.addEventListener("abort", () => {
      this.abort(reasonOf(signal));
    });
    ask({ type: "asked", url, headers: [...headers], credentials }, port2);
  }

  /** Returns the tree's response, or undefined if the CDN has to answer. */
  async fromTree(): Promise<Response | undefined> {
    const first = await this.next();
    this.isUnrelated = first.type === "cdn" && first.isUnrelated === true;
    if (this.isUnrelated) this.close();
    return first.type === "bytes"
      ? this.response(this.treeBytes(first), head(this.request, first))
      : undefined;
  }

  /** Returns the CDN's response, and shows its body to the viewer. */
  async fromCdn(): Promise<Response> {
    const response = await this.network(this.stop.signal).catch((error: unknown) => {
      this.close();
      throw error;
    });
    const { ok, redirected, body } = response;
    if (ok && body && !redirected) return this.response(this.cdnBytes(body), response);
    // Players must see errors and redirects as they are.
    if (ok) this.showCopy(response.clone()).catch(this.close);
    else this.close();
    return response;
  }

  private async showCopy(response: Response): Promise<void> {
    const began = performance.now();
    const body = await response.arrayBuffer();
    this.report({
      type: "read",
      body,
      ms: performance.now() - began,
      isRedirected: leadsElsewhere(this.request.url, response.url),
    });
  }

  /** Sends the last message. Browsers keep a port until it is closed. */
  report(report: Report): void {
    this.port.postMessage(report, "body" in report ? [report.body] : []);
    this.port.close();
  }

  readonly close = (): void => {
    this.report({ type: "abort" });
  };

  /** Ends the request, also at the CDN. */
  abort(reason?: unknown): void {
    this.close();
    this.stop.abort(reason);
  }

  private failOnAbort(stream: { error(reason: unknown): void }): void {
    const { signal } = this.stop;
    signal.addEventListener("abort", () => {
      stream.error(reasonOf(signal));
    });
  }

  /** Returns the next reply that is not `wait`. If the viewer is silent, that is `cdn`. */
  private async next(): Promise<Reply> {
    for (;;) {
      const reply = (await Promise.race([this.replies.read(), pause(this.patience)]))?.value;
      this.patience = SILENCE_MS.later;
      if (reply === undefined) {
        this.silent?.();
        this.close();
      }
      if (reply?.type !== "wait") return reply ?? { type: "cdn" };
    }
  }

  private async *treeBytes(first: Reply): Chunks {
    let [reply, sent, last] = [first, 0, new Uint8Array()];
    for (; reply.type === "bytes"; reply = await this.next()) {
      sent += reply.body.byteLength;
      last = new Uint8Array(reply.body);
      yield* paced(reply);
    }
    if (reply.type === "end") {
      this.close();
      return;
    }
    const { ok, status, body } = await this.network(this.stop.signal);
    if (!ok || !body) throw new TypeError(`the CDN answers with status ${status}`);
    yield* this.cdnBytes(body, sent, last);
  }

  /** Passes a body on, without the bytes that were `sent` before, and reports all of it. */
  private async *cdnBytes(
    body: ReadableStream<Uint8Array<ArrayBuffer>>,
    sent = 0,
    last = new Uint8Array(),
  ): Chunks {
    const [reader, began] = [body.getReader(), performance.now()];
    const chunks: Uint8Array<ArrayBuffer>[] = [];
    let left = sent;
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      chunks.push(read.value);
      // Players transfer what they get to their workers.
      if (read.value.length > left) yield read.value.slice(left);
      left = Math.max(0, left - read.value.length);
    }
    const all = new Uint8Array(joined(chunks));
    if (last.some((byte, at) => byte !== all[sent - last.length + at]))
      throw new TypeError("the CDN has another file than the one that was begun");
    this.report({ type: "read", body: all.buffer, ms: performance.now() - began });
  }

  private response(
    chunks: Chunks,
    { status = 200, statusText = "", headers = [] }: ResponseInit,
  ): Response {
    const body = new ReadableStream<Uint8Array>({
      start: (stream) => {
        this.failOnAbort(stream);
      },
      pull: async (stream) => {
        const next = await chunks.next().catch((error: unknown) => {
          this.close();
          throw error;
        });
        if (next.done) stream.close();
        else stream.enqueue(next.value);
      },
      cancel: () => {
        this.abort();
      },
    });
    return withUrl(new Response(body, { status, statusText, headers }), this.request.url);
  }
}

/** Gives a response and its copies a URL. Other wrappers of `fetch` may hand a copy to the player. */
function withUrl(response: Response, url: string): Response {
  const copy = response.clone.bind(response);
  response.clone = (): Response => withUrl(copy(), url);
  return Object.defineProperty(response, "url", { value: url });
}

function head({ url, headers: asked }: Request, { total }: Bytes): ResponseInit {
  const ending = lastOf(new URL(url).pathname.split(".")) ?? "";
  const headers = new Headers({ "Content-Type": TYPES.get(ending) ?? "video/mp4" });
  if (total !== undefined) headers.set("Content-Length", String(total));
  const range = asked.get("Range");
  if (range !== null) headers.set("Content-Range", `${range.replace("=", " ")}/*`);
  return { status: range === null ? 200 : 206, headers };
}

async function* paced({ body, ms }: Bytes): Chunks {
  const began = performance.now();
  const size = Math.ceil(body.byteLength / Math.max(2, Math.ceil(ms / SLICE_MS)));
  for (let at = 0; at < body.byteLength; at += size) {
    const end = Math.min(at + size, body.byteLength);
    // In a hidden tab, each pause would last a second.
    if (ms > 0 && (typeof document === "undefined" || !document.hidden))
      await pause(began + (ms * end) / body.byteLength - performance.now());
    yield new Uint8Array(body.slice(at, end));
  }
}

const pause = (ms: number): Promise<undefined> => new Promise((resolve) => setTimeout(resolve, ms));
