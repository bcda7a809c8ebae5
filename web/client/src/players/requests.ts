/** The requests that Espalier makes at the player's own URL. */
import type { Reply } from "../any/messages.js";
import type { PlayerRequest } from "./context.js";
import { EXAMPLES } from "./tracks.js";

export interface Sendable extends Pick<PlayerRequest, "range" | "isTimeReported"> {
  /** Sends a request for the same URL, as the player would. */
  readonly send: (init: RequestInit) => Promise<Response>;
}

/** Whether the CDN gets cookies. A page cannot see those that are `HttpOnly`. */
export function sendsCookies(url: string, credentials: RequestCredentials): boolean {
  if (credentials !== "same-origin") return credentials === "include";
  return url.startsWith(`${globalThis.origin}/`) && Boolean(document.cookie);
}

/** Requests a range from the network. Returns undefined if the server ignores `Range`. */
async function requestRange(
  { send, range }: Sendable,
  [from, to]: readonly [number, number],
  signal: AbortSignal,
): Promise<Response | undefined> {
  const offset = range?.offset ?? 0;
  const headers = { Range: `bytes=${offset + from}-${offset + to - 1}` };
  const answer = await send({ headers, signal });
  if (answer.status === 206) return answer;
  await answer.body?.cancel();
  if (answer.status === 200) return undefined;
  throw new Error(`status ${answer.status}`);
}

/** Returns the bytes of some ranges: none if a request fails, and undefined if the server ignores `Range`. */
export async function readSamples(
  request: Sendable,
  ranges: readonly (readonly [number, number])[],
  signal: AbortSignal,
): Promise<Uint8Array[] | undefined> {
  const read = async (range: readonly [number, number]): Promise<Uint8Array | undefined> => {
    const answer = await requestRange(request, range, signal);
    return answer && new Uint8Array(await answer.arrayBuffer());
  };
  const all: (Uint8Array | undefined)[] = await Promise.all(ranges.map(read)).catch(() => []);
  return all.every((bytes) => bytes !== undefined) ? all : undefined;
}

/** Returns the newest URLs of the segments and of the parts in a track's playlist, as far as it can be read. */
export async function readExamples(
  uri: string,
  request: (url: string, init: RequestInit) => Promise<Response>,
): Promise<string[][]> {
  try {
    // The signer puts examples into the URL of a track that comes from an MPD.
    const given = new URLSearchParams(new URL(uri).hash.slice(1)).getAll("example");
    if (given.length > 0) return [given];
    const answer = await request(uri, {});
    const text = answer.ok ? await answer.text() : "";
    const found = (expression: RegExp): string[] =>
      [...text.matchAll(expression)]
        .slice(-EXAMPLES)
        .map(([, url = ""]) => new URL(url.trim(), answer.url || uri).href);
    return [found(/^([^#\s].*)$/gm), found(/^#EXT-X-PART:.*?URI="([^"]*)"/gm)];
  } catch {
    return [];
  }
}

/**
 * Completes from the CDN a response of which the player has `sent` bytes. The last of them are fetched
 * again, to see that the CDN has the same file. Returns whether that has worked.
 */
export async function sendRest(
  request: Sendable,
  { sent, tail, total }: { sent: number; tail: Uint8Array; total: number },
  reply: (reply: Reply) => void,
  signal: AbortSignal,
): Promise<boolean> {
  let at = sent - tail.length;
  let since = performance.now();
  const reader = (await requestRange(request, [at, total], signal))?.body?.getReader();
  for (let read = await reader?.read(); read?.value; read = await reader?.read()) {
    const repeated = read.value.subarray(0, Math.max(0, sent - at));
    if (repeated.some((byte, index) => byte !== tail[tail.length + at - sent + index]))
      return false;
    // The bytes from the tree came through the same connection.
    const ms = request.isTimeReported ? ((performance.now() - since) * total) / (total - sent) : 0;
    at += read.value.length;
    since = performance.now();
    reply({ type: "bytes", body: read.value.slice(repeated.length).buffer, total, ms });
  }
  return at === total;
}
