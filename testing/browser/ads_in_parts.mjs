// Serves a live stream in parts that is interrupted by advertisements without parts. The segments
// of these come from another host, and are listed as soon as their time begins.
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { serve } from "./http.mjs";
import { OriginInParts } from "./origin_in_parts.mjs";
import { encode } from "./personal_origin.mjs";

/** After so many segments of the programme, an advertisement of so many segments. */
const ADS = { every: 10, length: 3 };
const CYCLE = ADS.every + ADS.length;

/** Returns the number of a segment within its advertisement, or a negative number. */
const inAd = (sequence) => (sequence % CYCLE) - ADS.every;
export const isAd = (sequence) => inAd(sequence) >= 0;
const begins = (sequence) => sequence > 0 && isAd(sequence) !== isAd(sequence - 1);

export class AdsInParts extends OriginInParts {
  constructor(directory) {
    super();
    this.directory = directory;
  }

  async start() {
    await encode(this.directory, "ad", ADS.length, "smptebars", "m4s");
    this.host = await serve(this.sendAd.bind(this));
    this.ads = this.host.uri;
    await super.start();
  }

  async sendAd(request, response) {
    const body = await this.file(new URL(request.url, this.ads).href);
    if (request.headers["x-peer-id"] !== "signer")
      this.carried.set("ads", (this.carried.get("ads") ?? 0) + body.length);
    response.writeHead(200, { "Content-Type": "video/mp4", "Content-Length": body.length });
    return response.end(body);
  }

  file(uri) {
    if (!uri.startsWith(this.ads)) return super.file(uri);
    return readFile(join(this.directory, new URL(uri).pathname));
  }

  async read(file) {
    const sequence = Number(/_HLS_msn=(\d+)/.exec(file)?.[1] ?? 0);
    // A segment of an advertisement has no parts, and is listed with the first one that it replaces.
    const asked = isAd(sequence) ? `index.m3u8?_HLS_msn=${sequence}&_HLS_part=0` : file;
    const body = await super.read(asked);
    return file.startsWith("index.m3u8") ? Buffer.from(this.withAds(body.toString())) : body;
  }

  /** Puts advertisements into a playlist. In it, each segment begins with its date. */
  withAds(playlist) {
    const hint = /^#EXT-X-PRELOAD-HINT:.*URI="(\d+)\..*\n/m.exec(playlist);
    const map = /^#EXT-X-MAP:.*\n/m.exec(playlist)[0];
    const [head, ...segments] = playlist
      .replace(hint[0], "")
      .replace(map, "")
      .split(/^(?=#EXT-X-PROGRAM-DATE-TIME)/m);
    const first = Number(/^#EXT-X-MEDIA-SEQUENCE:(\d+)/m.exec(head)[1]);
    const gone = Array.from({ length: first }, (_, sequence) => sequence).filter(begins).length;
    const listed = segments.map((segment, at) => {
      const sequence = first + at;
      const [date] = segment.split("\n");
      const ad = `${date}\n#EXTINF:2.00000,\n${this.ads}/ad-${inAd(sequence)}.m4s\n`;
      const init = isAd(sequence) ? `#EXT-X-MAP:URI="${this.ads}/ad-init.mp4"\n` : map;
      return (
        (begins(sequence) ? "#EXT-X-DISCONTINUITY\n" : "") +
        (begins(sequence) || at === 0 ? init : "") +
        (isAd(sequence) ? ad : segment)
      );
    });
    // hls.js 1.7 stops for good if a discontinuity appears only with the segment that it precedes.
    const isOpen = !listed.at(-1).includes("#EXTINF:");
    const announced = !isOpen && begins(first + listed.length) ? "#EXT-X-DISCONTINUITY\n" : "";
    const next = isAd(Number(hint[1])) ? "" : hint[0];
    // hls.js 1.7 also stops if the address of a segment is the last line.
    const last = "# The end of the playlist\n";
    const text = `${listed.join("")}${announced}${next}${last}`;
    return `${head}#EXT-X-DISCONTINUITY-SEQUENCE:${gone}\n${text}`;
  }

  async end() {
    await super.end();
    this.host?.end();
  }
}
