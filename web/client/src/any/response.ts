/** Builds the worker's response to a request for a segment: from the page, or else from the CDN. */
import type { Asked, Bytes, Reply, Report } from "./messages.js";

/** How long the page may take for its first reply, and for each further one, in ms. */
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

/** The messages about one request. */
class Exchange {
  private readonly port: MessagePort;
  private readonly replies: ReadableStreamDefaultReader<Reply>;
  private patience = SILENCE_MS.first;

  constructor(
    { url, headers, credentials }: Request,
    page: MessagePort,
    private readonly silent: () => void,
  ) {
    const { port1, port2 } = new MessageChannel();
    this.port = port1;
    const start = (replies: ReadableStreamDefaultController<Reply>): void => {
      port1.onmessage = ({ data }: MessageEvent<Reply>) => {
        replies.enqueue(data);
      };
    };
    this.replies = new ReadableStream({ start }).getReader();
    const asked: Asked = { type: "asked", url, headers: [...headers], credentials };
    page.postMessage(asked, [port2]);
  }

  /** Returns the next reply that is not `wait`. If the page is silent, that is `cdn`. */
  async next(): Promise<Reply> {
    for (;;) {
      const reply = (await Promise.race([this.replies.read(), pause(this.patience)]))?.value;
      this.patience = SILENCE_MS.later;
      if (reply === undefined) {
        this.silent();
        this.report({ type: "abort" });
      }
      if (reply?.type !== "wait") return reply ?? { type: "cdn" };
    }
  }

  report(report: Report): void {
    this.port.postMessage(report, "body" in report ? [report.body] : []);
  }
}

/** Asks the page. `silent` is called if it does not reply in time. */
export async function respond(
  request: Request,
  page: MessagePort,
  silent: () => void,
): Promise<Response> {
  const exchange = new Exchange(request, page, silent);
  const first = await exchange.next();
  if (first.type === "bytes")
    return new Response(stream(fromPage(first, request, exchange), exchange), head(request, first));
  const response = await fetch(request);
  // Players must see errors and redirects as they are.
  if (!response.ok || response.redirected || !response.body) return response;
  return new Response(stream(fromCdn(response.body, 0, exchange), exchange), response);
}

function head({ url, headers: asked }: Request, { total }: Bytes): ResponseInit {
  const ending = new URL(url).pathname.split(".").at(-1) ?? "";
  const headers = new Headers({ "Content-Type": TYPES.get(ending) ?? "video/mp4" });
  if (total !== undefined) headers.set("Content-Length", String(total));
  const range = asked.get("Range");
  if (range !== null) headers.set("Content-Range", `${range.replace("=", " ")}/*`);
  return { status: range === null ? 200 : 206, headers };
}

async function* fromPage(first: Reply, request: Request, exchange: Exchange): Chunks {
  let [reply, sent] = [first, 0];
  for (; reply.type === "bytes"; reply = await exchange.next()) {
    sent += reply.body.byteLength;
    yield* paced(reply);
  }
  if (reply.type === "end") return;
  const { ok, status, body } = await fetch(request);
  if (!ok || !body) throw new TypeError(`the CDN answers with status ${status}`);
  yield* fromCdn(body, sent, exchange);
}

async function* paced({ body, ms }: Bytes): Chunks {
  const began = performance.now();
  const size = Math.ceil(body.byteLength / Math.max(2, Math.ceil(ms / SLICE_MS)));
  for (let at = 0; at < body.byteLength; at += size) {
    const end = Math.min(at + size, body.byteLength);
    await pause(began + (ms * end) / body.byteLength - performance.now());
    yield new Uint8Array(body, at, end - at);
  }
}

/** Passes a body on, without the bytes that were `sent` before, and shows all of it to the page. */
async function* fromCdn(
  body: ReadableStream<Uint8Array<ArrayBuffer>>,
  sent: number,
  exchange: Exchange,
): Chunks {
  const [reader, began] = [body.getReader(), performance.now()];
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let left = sent;
  try {
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      chunks.push(read.value);
      if (read.value.length > left) yield read.value.subarray(left);
      left = Math.max(0, left - read.value.length);
    }
  } finally {
    // The player may have given up.
    reader.cancel().catch(() => undefined);
  }
  const ms = performance.now() - began;
  void new Blob(chunks).arrayBuffer().then((whole) => {
    exchange.report({ type: "read", body: whole, ms });
  });
}

function stream(chunks: Chunks, exchange: Exchange): ReadableStream<Uint8Array> {
  return new ReadableStream({
    async pull(controller) {
      const next = await chunks.next();
      if (next.done) controller.close();
      else controller.enqueue(next.value);
    },
    async cancel() {
      exchange.report({ type: "abort" });
      await chunks.return();
    },
  });
}

const pause = (ms: number): Promise<undefined> => new Promise((resolve) => setTimeout(resolve, ms));
