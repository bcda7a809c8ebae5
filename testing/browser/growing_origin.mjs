// Serves a live stream like packagers that list only whole segments. The next segment can be read
// while it is being written.
import { OriginInParts } from "./origin_in_parts.mjs";

/** The tags that only players of parts need. */
const ABOUT_PARTS = /^#EXT-X-(PART|PART-INF|PRELOAD-HINT|SERVER-CONTROL):.*\n/gm;

/** A segment that grows. */
class Segment {
  bytes = Buffer.alloc(0);
  isWhole = false;
  #waiting = [];

  add(bytes, isWhole) {
    this.bytes = Buffer.concat([this.bytes, bytes]);
    this.isWhole = isWhole;
    for (const wake of this.#waiting.splice(0)) wake();
  }

  /** Waits until the segment has so many bytes, or is complete. */
  async reaches(length) {
    while (this.bytes.length < length && !this.isWhole)
      await new Promise((resolve) => this.#waiting.push(resolve));
  }
}

export class GrowingOrigin extends OriginInParts {
  #segments = new Map();

  async answer(request, response) {
    const [, channel, file] = /^\/([^/]+)\/([^?]+)/.exec(request.url) ?? [];
    const number = /^(\d+)\.m4s$/.exec(file)?.[1];
    if (request.method === "OPTIONS" || (number === undefined && file !== "index.m3u8"))
      return super.answer(request, response);
    response.setHeader("Access-Control-Allow-Origin", "*");
    if (number !== undefined) return this.#send(Number(number), channel, request, response);
    const text = (await this.read(file)).toString().replace(ABOUT_PARTS, "");
    // The date of the segment that is being written comes after the last one that is listed.
    const end = text.lastIndexOf(".m4s\n") + ".m4s\n".length;
    response.writeHead(200, { "Content-Type": "application/vnd.apple.mpegurl" });
    return response.end(text.slice(0, end));
  }

  async #send(number, channel, { headers }, response) {
    const segment = await this.#segment(number);
    const count = (bytes) => {
      const isAudience = headers["x-peer-id"] !== "signer";
      if (isAudience) this.carried.set(channel, (this.carried.get(channel) ?? 0) + bytes.length);
      return bytes;
    };
    const [, first, last] = /^bytes=(\d+)-(\d*)$/.exec(headers.range ?? "") ?? [];
    if (last) {
      await segment.reaches(Number(last) + 1);
      const bytes = segment.bytes.subarray(Number(first), Number(last) + 1);
      const range = `bytes ${first}-${Number(first) + bytes.length - 1}/*`;
      response.writeHead(206, { "Content-Type": "video/mp4", "Content-Range": range });
      return response.end(count(bytes));
    }
    response.writeHead(200, { "Content-Type": "video/mp4" });
    for (let sent = 0; sent < segment.bytes.length || !segment.isWhole;) {
      await segment.reaches(sent + 1);
      response.write(count(segment.bytes.subarray(sent)));
      sent = segment.bytes.length;
    }
    return response.end();
  }

  async #segment(number) {
    const known = this.#segments.get(number);
    if (known) return known;
    const playlist = (await this.read("index.m3u8")).toString();
    const segment = new Segment();
    this.#segments.set(number, segment);
    if (playlist.includes(`\n${number}.m4s`)) {
      segment.add(await this.keep(`${number}.m4s`), true);
      return segment;
    }
    // Nothing can be read before its first part exists.
    await this.#write(number, 0, segment).catch((error) => {
      this.#segments.delete(number);
      throw error;
    });
    return segment;
  }

  /** Adds the next part when the encoder has written it, and then all others. */
  async #write(number, part, segment) {
    const playlist = await this.read(`index.m3u8?_HLS_msn=${number}&_HLS_part=${part}`);
    const name = `${number}.${part}.m4s`;
    const exists = playlist.includes(`"${name}"`);
    if (part === 0 && !exists) throw new Error(`no ${name}`);
    segment.add(exists ? await this.keep(name) : Buffer.alloc(0), !exists);
    // When the stream ends, so does the segment.
    if (exists)
      this.#write(number, part + 1, segment).catch(() => segment.add(Buffer.alloc(0), true));
  }

  async file(uri) {
    const number = /\/(\d+)\.m4s$/.exec(new URL(uri).pathname)?.[1];
    if (number === undefined) return super.file(uri);
    const segment = await this.#segment(Number(number));
    await segment.reaches(Infinity);
    return segment.bytes;
  }
}
