// Stands in front of a stream's server, and counts all bytes, also the signer's.
import { randomUUID } from "node:crypto";
import { serve } from "./http.mjs";

export class Front {
  bytes = 0;
  /** The bytes of media that browsers have got. */
  toBrowsers = 0;
  /** The requests with another reader's session, or with none. */
  refused = 0;
  #readers = new Map();

  /** With `hasSessions`, it imitates MediaMTX 1.18 and later, which binds each reader to its address. */
  static async start(stage, source, hasSessions = false) {
    const front = Object.assign(new Front(), { stream: new URL(source), hasSessions });
    const answer = (request, response) => front.#answer(request, response);
    const server = await serve(answer, { allowed: "range" });
    front.source = server.uri + front.stream.pathname;
    stage.lines.push({ close: server.end });
    return front;
  }

  playlist() {
    return this.source;
  }

  async #answer({ url: path, headers, socket }, response) {
    const url = new URL(path, this.stream);
    let session = url.searchParams.get("session");
    if (this.hasSessions && url.pathname === this.stream.pathname) {
      if (!url.searchParams.has("cookieCheck"))
        return response.writeHead(302, { location: "?cookieCheck=1" }).end();
      this.#readers.set((session = randomUUID()), socket.remoteAddress);
      url.search = `session=${session}`;
    }
    if (this.hasSessions && this.#readers.get(session) !== socket.remoteAddress) {
      this.refused += 1;
      return response.writeHead(401).end();
    }
    // MediaMTX repeats a request's query in the playlist.
    const answer = await fetch(url, { headers: headers.range && { range: headers.range } });
    const body = Buffer.from(await answer.arrayBuffer());
    for (const name of ["content-range", "content-type", "cache-control", "server"])
      if (answer.headers.has(name)) response.setHeader(name, answer.headers.get(name));
    this.bytes += body.length;
    if (headers.origin && !url.pathname.endsWith(".m3u8")) this.toBrowsers += body.length;
    return response.writeHead(answer.status, { "content-length": body.length }).end(body);
  }
}
