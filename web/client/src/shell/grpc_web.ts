/**
 * Calls to a node: gRPC-Web over `fetch`, in binary. Connect's clients would do the same, and also
 * speak JSON, which is not needed here.
 */
import { MAX_MESSAGE } from "../constants/agent/session/attachment.js";
import {
  fromBinary,
  toBinary,
  type DescMessage,
  type MessageInitShape,
  type MessageShape,
} from "../media/protobuf.js";

const COMPRESSED = 1;
const TRAILERS = 128;

/** The status codes of gRPC that change what a viewer does. */
export const Status = {
  notFound: 5,
  failedPrecondition: 9,
  outOfRange: 11,
  unauthenticated: 16,
} as const;

/** A node's answer that a call has failed. Errors of the network have no status. */
export class CallError extends Error {
  constructor(
    message: string,
    readonly status?: number,
  ) {
    super(message);
  }
}

/** No answer from a node. The browser does not tell a page why. */
export class Unreachable extends CallError {
  constructor(endpoint: string, cause: unknown) {
    super(
      `${endpoint} cannot be reached (${cause instanceof Error ? cause.message : "no answer"})`,
    );
  }
}

export interface CallOptions {
  readonly token?: string;
  readonly signal?: AbortSignal;
  /** Whether the call outlives the page. */
  readonly keepalive?: boolean;
}

interface Method<I, O> {
  /** The names of the service and of the method, as in the URL. */
  readonly path: string;
  readonly input: I;
  readonly output: O;
}

interface Frame {
  readonly flags: number;
  readonly data: Uint8Array;
}

/** Calls a method of the node at an endpoint, and returns its messages as they arrive. */
export async function* stream<I extends DescMessage, O extends DescMessage>(
  endpoint: string,
  { path, input, output }: Method<I, O>,
  message: MessageInitShape<I>,
  { token, signal, keepalive = false }: CallOptions = {},
): AsyncGenerator<MessageShape<O>> {
  const response = await fetch(`${endpoint.replace(/\/$/, "")}/${path}`, {
    method: "POST",
    redirect: "error",
    headers: {
      "Content-Type": "application/grpc-web+proto",
      "X-Grpc-Web": "1",
      ...(token !== undefined && { Authorization: `Bearer ${token}` }),
    },
    keepalive,
    body: framed(toBinary(input, message)),
    ...(signal && { signal }),
  }).catch((error: unknown) => {
    // If the caller has ended the call, it knows why.
    throw signal?.aborted ? error : new Unreachable(endpoint, error);
  });
  if (response.headers.has("grpc-status")) check(response.headers);
  // Other servers answer with an error, or with a page.
  const isPage = response.headers.get("content-type")?.startsWith("text/html") ?? false;
  const isOther = isPage || response.status === 404 || response.status === 405;
  if (!response.ok || !response.body || isOther)
    throw new CallError(
      `the node answers with ${response.status}${isOther ? `: is ${endpoint} a node's URL?` : ""}`,
    );
  let end = response.headers.has("grpc-status") ? response.headers : undefined;
  // The body is read to its end, because the browser closes the connection of an incomplete one.
  for await (const { flags, data } of frames(response.body)) {
    if (flags & COMPRESSED) throw new CallError("the node sent a compressed message");
    if (flags & TRAILERS) end = trailers(data);
    else yield fromBinary(output, data);
  }
  if (!end) throw new CallError("the answer is incomplete");
  check(end);
}

/** Calls a method that has one answer. */
export async function call<I extends DescMessage, O extends DescMessage>(
  endpoint: string,
  method: Method<I, O>,
  message: MessageInitShape<I>,
  options?: CallOptions,
): Promise<MessageShape<O>> {
  let answer: MessageShape<O> | undefined;
  for await (const one of stream(endpoint, method, message, options)) answer ??= one;
  if (answer === undefined) throw new CallError("the answer is empty");
  return answer;
}

/** Puts a message's flags and length before it. */
function framed(message: Uint8Array): Uint8Array<ArrayBuffer> {
  const frame = new Uint8Array(message.length + 5);
  new DataView(frame.buffer).setUint32(1, message.length);
  frame.set(message, 5);
  return frame;
}

async function* frames(body: ReadableStream<Uint8Array>): AsyncGenerator<Frame> {
  const reader = body.getReader();
  let rest = new Uint8Array();
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      const joined = new Uint8Array(rest.length + value.length);
      joined.set(rest);
      joined.set(value, rest.length);
      rest = joined;
      while (rest.length >= 5) {
        const length = new DataView(rest.buffer, rest.byteOffset).getUint32(1);
        if (length > MAX_MESSAGE) throw new CallError("a message from the node is too long");
        if (rest.length < 5 + length) break;
        yield { flags: rest[0] ?? 0, data: rest.subarray(5, 5 + length) };
        rest = rest.subarray(5 + length);
      }
    }
  } finally {
    reader.cancel().catch(() => undefined);
  }
}

function trailers(data: Uint8Array): Headers {
  const headers = new Headers();
  for (const line of new TextDecoder().decode(data).split("\r\n")) {
    const colon = line.indexOf(":");
    if (colon > 0) headers.append(line.slice(0, colon), line.slice(colon + 1).trim());
  }
  return headers;
}

function check(headers: Headers): void {
  const status = Number(headers.get("grpc-status") ?? 2);
  if (status === 0) return;
  const text = headers.get("grpc-message") ?? "";
  let message = text;
  try {
    message = decodeURIComponent(text);
  } catch {
    // The text is not URL-encoded, so it is shown as it is.
  }
  throw new CallError(message || `gRPC status ${status}`, status);
}
