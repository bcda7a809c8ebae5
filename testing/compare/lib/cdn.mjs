// The simulated CDN, which runs as a separate process. It serves the live stream and the viewers'
// pages, and counts media bytes by client.
//
//   node lib/cdn.mjs (--live DIR | --upstream URL) --pages DIR [--host ADDRESS]
//
// The stream is at /live, and with signed URLs at /signed.
// `GET /counts` returns the counts, and `DELETE /counts` resets them.
import { readFile } from "node:fs/promises";
import { basename, join, normalize } from "node:path";
import { parseArgs } from "node:util";
import { begin, serve } from "../../../testing/browser/http.mjs";
import { signPlaylist, signedClient } from "./signed_urls.mjs";

/**
 * Bytes per write. Bodies are sent in pieces, so that an interrupted transfer is
 * counted only as far as it went.
 */
const PIECE = 64 << 10;

const { values: options } = parseArgs({
  options: {
    live: { type: "string" },
    upstream: { type: "string" },
    pages: { type: "string" },
    host: { type: "string", default: "127.0.0.1" },
  },
});

let counts = {};

/**
 * Returns the name of the client. Programs send it in a header, and browsers in the
 * cookie that each viewer gets.
 */
function clientOf({ headers }) {
  const cookie = /(?:^|;\s*)viewer=([^;]+)/.exec(headers.cookie ?? "");
  return headers["x-peer-id"] ?? cookie?.[1] ?? "unknown";
}

function countsOf(request) {
  const client = clientOf(request);
  counts[client] ??= { mediaBytes: 0, mediaRequests: 0, playlistBytes: 0, playlistRequests: 0 };
  return counts[client];
}

async function send(response, bytes, count) {
  for (let at = 0; at < bytes.length && !response.destroyed; at += PIECE) {
    const piece = bytes.subarray(at, at + PIECE);
    count(piece.length);
    if (!response.write(piece))
      await new Promise((resolve) => {
        const goOn = () => {
          response.off("drain", goOn).off("close", goOn);
          resolve();
        };
        response.on("drain", goOn).on("close", goOn);
      });
  }
  response.end();
}

/** Fetches a file from the origin, which may hold the request until the file exists. */
async function fromUpstream(path) {
  const answer = await fetch(options.upstream + path);
  if (!answer.ok) throw new Error(`status ${answer.status}`);
  return new Uint8Array(await answer.arrayBuffer());
}

/** Simultaneous requests for the same file share one request to the origin, as at a real CDN. */
const asked = new Map();
function shared(path) {
  if (!asked.has(path))
    asked.set(
      path,
      fromUpstream(path).finally(() => asked.delete(path)),
    );
  return asked.get(path);
}

function readLive(path, search) {
  return options.upstream ? shared(path + search) : readFile(join(options.live, path));
}

const isPlaylist = (path) => path.endsWith(".m3u8");

function deliver(response, path, file) {
  const client = countsOf(response.req);
  const kind = isPlaylist(path) ? "playlist" : "media";
  client[`${kind}Requests`] += 1;
  return send(response, begin(response, path, file), (bytes) => (client[`${kind}Bytes`] += bytes));
}

async function deliverSigned(response, name, query) {
  const client = signedClient(query, name);
  if (client === undefined) return response.writeHead(403).end();
  const file = await readLive(`/${name}`, "");
  const own = isPlaylist(name) ? Buffer.from(signPlaylist(String(file), client)) : file;
  return deliver(response, name, own);
}

async function answer(request, response) {
  response.setHeader("Cache-Control", "no-store").setHeader("Accept-Ranges", "bytes");
  const { pathname, search, searchParams } = new URL(request.url, "http://cdn");
  const path = normalize(pathname);
  if (path === "/counts") {
    if (request.method === "DELETE") counts = {};
    return response.end(JSON.stringify(counts));
  }
  if (path.startsWith("/signed/")) return deliverSigned(response, basename(path), searchParams);
  if (path.startsWith("/live/"))
    return deliver(response, path, await readLive(path.slice("/live".length), search));
  return response.end(begin(response, path, await readFile(join(options.pages, path))));
}

const server = await serve(answer, { host: options.host, keepAliveTimeout: 60_000 });
console.log(`CDN_PORT=${server.address().port}`);
