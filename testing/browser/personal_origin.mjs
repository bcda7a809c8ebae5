// Serves a live stream whose CDN gives each viewer playlists of its own: with other URLs for the
// same bytes, links that expire, other advertisements, or watermarked copies. The stream is encoded
// in advance, so that its window can be long from the start.
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { begin, serve } from "./http.mjs";
import { Program } from "./processes.mjs";

const SEGMENT_S = 2;
const CODEC =
  "-c:v libx264 -preset ultrafast -tune zerolatency -g 20 -keyint_min 20 -sc_threshold 0 -b:v 800k -minrate 800k " +
  "-maxrate 800k -bufsize 800k -x264-params nal-hrd=cbr -c:a aac -b:a 64k";

/**
 * Encodes the given number of segments as `NAME-0.ts` and so on, or as `NAME-0.m4s` with
 * `NAME-init.mp4`.
 */
export async function encode(directory, name, segments, picture, form = "ts") {
  const seconds = segments * SEGMENT_S;
  const init =
    form === "m4s" ? `-hls_segment_type fmp4 -hls_fmp4_init_filename ${name}-init.mp4 ` : "";
  const words =
    `-nostdin -loglevel error -f lavfi -i ${picture}=size=320x180:rate=10 -f lavfi -i sine -t ${seconds} ${CODEC} ` +
    `-f hls -hls_time ${SEGMENT_S} -hls_list_size 0 ${init}` +
    `-hls_segment_filename ${name}-%d.${form} ${name}.m3u8`;
  const encoder = new Program("ffmpeg", words.split(" "), { cwd: directory });
  await encoder.ended;
  if (encoder.child.exitCode !== 0) throw new Error(encoder.log);
}

export class PersonalOrigin {
  /** Bytes as in `Origin`, the same without advertisements, and refused requests by viewer. */
  carried = new Map();
  programme = new Map();
  refused = new Map();
  /** The names of the segments that were sent to each viewer. */
  sent = new Map();

  /**
   * `window`: the number of listed segments. `lifetime`: how long a link is valid, in
   * seconds. `ads`: after `every` segments of the programme, `length` segments of an
   * advertisement. `marks`: whether each viewer gets different bytes. `length`: the number of
   * segments in the whole programme. `lateMs`: how much later than viewers the signer sees a segment.
   */
  constructor(
    directory,
    { window = 15, lifetime, ads, marks = false, length = 240, lateMs = 0 } = {},
  ) {
    Object.assign(this, { directory, window, lifetime, ads, marks, length, lateMs });
  }

  async start() {
    await encode(this.directory, "news", this.length, "testsrc2");
    const pictures = ["smptebars", "rgbtestsrc", "yuvtestsrc", "pal75bars", "pal100bars"];
    if (this.ads)
      for (const [index, picture] of pictures.entries())
        await encode(this.directory, `ad${index}`, this.ads.length, picture);
    this.server = await serve(this.answer.bind(this), { allowed: "range" });
    this.uri = this.server.uri;
    this.began = Date.now() - this.window * SEGMENT_S * 1000;
  }

  /**
   * Returns the playlist's URL for a viewer or for the signer. With `all`, the URLs are the same
   * for everybody and have no token.
   */
  playlist(channel, viewer = "signer") {
    return `${this.uri}/live/${channel}/${viewer}/live.m3u8`;
  }

  /** Returns the file of a viewer's segment. Each viewer gets different advertisements. */
  fileOf(viewer, sequence) {
    const { every = Infinity, length = 0 } = this.ads ?? {};
    const place = sequence % (every + length);
    if (!this.ads || place < every) return `news-${sequence}.ts`;
    const number = viewer === "signer" ? 0 : 1 + (Number(viewer.replace(/\D/g, "")) % 4);
    return `ad${number}-${place - every}.ts`;
  }

  token(viewer, expires) {
    return createHash("sha256").update(`${viewer} ${expires}`).digest("hex").slice(0, 16);
  }

  list(channel, viewer) {
    const now = Date.now() - (viewer === "signer" ? this.lateMs : 0);
    const newest = Math.floor((now - this.began) / 1000 / SEGMENT_S);
    const first = Math.max(0, newest - this.window);
    const isAd = (sequence) => sequence >= 0 && this.fileOf(viewer, sequence).startsWith("ad");
    const breaks = (sequence) => isAd(sequence) !== isAd(sequence - 1);
    const gone = Array.from({ length: first }, (_, sequence) => sequence).filter(breaks).length;
    const expires = Math.floor(Date.now() / 1000) + (this.lifetime ?? 3600);
    const lines = [
      "#EXTM3U\n#EXT-X-VERSION:3",
      `#EXT-X-TARGETDURATION:${SEGMENT_S}`,
      `#EXT-X-MEDIA-SEQUENCE:${first}`,
      `#EXT-X-DISCONTINUITY-SEQUENCE:${gone}`,
    ];
    for (let sequence = first; sequence < Math.min(newest, this.length); sequence++) {
      if (breaks(sequence)) lines.push("#EXT-X-DISCONTINUITY");
      const date = new Date(this.began + sequence * SEGMENT_S * 1000).toISOString();
      lines.push(`#EXT-X-PROGRAM-DATE-TIME:${date}`, `#EXTINF:${SEGMENT_S}.0,`);
      const query = `?expires=${expires}&token=${this.token(viewer, expires)}`;
      lines.push(this.fileOf(viewer, sequence) + (viewer === "all" ? "" : query));
    }
    return `${lines.join("\n")}\n`;
  }

  async answer(request, response) {
    const { pathname, searchParams } = new URL(request.url, this.uri);
    const [, , channel, viewer, file] = pathname.split("/");
    if (file === "live.m3u8") {
      response.writeHead(200, { "Content-Type": "application/vnd.apple.mpegurl" });
      return response.end(this.list(channel, viewer));
    }
    const expires = Number(searchParams.get("expires"));
    const isValid =
      searchParams.get("token") === this.token(viewer, expires) && expires >= Date.now() / 1000;
    if (!isValid && viewer !== "all") {
      this.refused.set(viewer, (this.refused.get(viewer) ?? 0) + 1);
      return response.writeHead(403).end();
    }
    const body = begin(response, file, await this.bytes(viewer, file));
    // Browsers send an `Origin` header, and the signer does not.
    if (request.headers.origin) {
      for (const count of file.startsWith("ad") ? [this.carried] : [this.carried, this.programme])
        count.set(channel, (count.get(channel) ?? 0) + body.length);
      this.sent.set(viewer, [...(this.sent.get(viewer) ?? []), file]);
    }
    response.end(body);
  }

  /** Gives each viewer different bytes in the segments that are not listed yet. */
  markFromNow() {
    this.firstMarked = Math.ceil((Date.now() - this.began) / 1000 / SEGMENT_S);
  }

  /** Returns a file's bytes. A watermarked copy has one more packet, which players ignore. */
  async bytes(viewer, file) {
    const body = await readFile(join(this.directory, file));
    if (!this.marks && !(Number(/\d+/.exec(file)) >= this.firstMarked)) return body;
    const packet = Buffer.alloc(188, createHash("sha256").update(viewer).digest());
    packet.writeUInt32BE(0x471fff10, 0);
    return Buffer.concat([body, packet]);
  }

  /** Returns the bytes that a viewer should have received from a URL. */
  file(uri) {
    const [, , , viewer, file] = new URL(uri).pathname.split("/");
    return this.bytes(viewer, file);
  }

  end() {
    this.server?.end();
  }
}
