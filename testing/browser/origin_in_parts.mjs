// Serves a live stream with segments in parts through a simulated CDN, which caches
// them and counts requests.
import { join } from "node:path";
import { serve } from "./http.mjs";
import { PROGRAMS, Program, freePorts, until } from "./processes.mjs";

const PICTURE =
  "-nostdin -loglevel error -y -re -f lavfi -i testsrc2=size=320x180:rate=16 -re -f lavfi -i sine=sample_rate=48000";
/** The encoder's arguments for a picture of so many kbit/s, for the sound, and for their file. */
export const video = (kbps) =>
  `-map 0:v -c:v libx264 -preset ultrafast -tune zerolatency -threads 1 -pix_fmt yuv420p -b:v ${kbps}k ` +
  "-g 32 -keyint_min 32 -sc_threshold 0";
export const SOUND = "-map 1:a -c:a aac -b:a 64k";
const FILE =
  "-f mp4 -flush_packets 1 -frag_duration 500000 -movflags frag_keyframe+empty_moov+default_base_moof";

export class OriginInParts {
  /** Media bytes that viewers have fetched, by channel. The signer's requests are not counted. */
  carried = new Map();
  #media = new Map();

  /** `rates`: the renditions in kbit/s. If there are several, the files of each have a folder. */
  constructor(rates = [700]) {
    this.rates = rates;
    this.streams = rates.map((kbps) => `${video(kbps)} ${SOUND}`);
  }

  /** Starts the encoder and the packager. */
  async encode() {
    const ports = await freePorts(this.streams.length);
    this.upstreams = ports.map((port) => `http://127.0.0.1:${port}/`);
    // Each reader ends with the encoder.
    const origin = `exec "${join(PROGRAMS, "espalier")}" origin --listen 127.0.0.1`;
    const outputs = this.streams.map((words, at) => `${words} ${FILE} >(${origin}:${ports[at]})`);
    this.encoder = new Program("bash", ["-c", `exec ffmpeg ${PICTURE} ${outputs.join(" ")}`]);
  }

  /** Starts the stream. */
  async start() {
    await this.encode();
    this.server = await serve(this.answer.bind(this));
    this.uri = this.server.uri;
    await until("four segments", async () => {
      if (!this.encoder.running) throw new Error(this.encoder.log);
      const lists = await Promise.all(
        this.upstreams.map(async (uri) => (await fetch(`${uri}index.m3u8`)).text()),
      );
      return lists.every((text) => text.split("#EXTINF").length > 4);
    });
  }

  /** Returns how many segments have been completed. */
  async completed() {
    const text = (
      await this.read(this.streams.length > 1 ? "0/index.m3u8" : "index.m3u8")
    ).toString();
    const first = Number(/^#EXT-X-MEDIA-SEQUENCE:(\d+)/m.exec(text)[1]);
    return first + text.split("#EXTINF").length - 1;
  }

  playlist(channel) {
    return `${this.uri}/${channel}/master.m3u8`;
  }

  async answer(request, response) {
    const [, channel, file] = /^\/([^/]+)\/(.+)$/.exec(request.url) ?? [];
    const isPlaylist = file.includes(".m3u8");
    const body = await (isPlaylist ? this.read(file) : this.keep(file));
    if (!isPlaylist && request.headers["x-peer-id"] !== "signer")
      this.carried.set(channel, (this.carried.get(channel) ?? 0) + body.length);
    const type = isPlaylist ? "application/vnd.apple.mpegurl" : "video/mp4";
    response.writeHead(200, { "Content-Type": type, "Content-Length": body.length }).end(body);
  }

  async read(file) {
    if (file === "master.m3u8" && this.streams.length > 1) return Buffer.from(await this.master());
    const [, folder = 0, name] = /^(?:(\d+)\/)?(.+)$/.exec(file);
    const answer = await fetch(this.upstreams[folder] + name);
    if (!answer.ok) throw new Error(`status ${answer.status}`);
    return Buffer.from(await answer.arrayBuffer());
  }

  master() {
    const variants = this.rates.map(
      (kbps, at) => `#EXT-X-STREAM-INF:BANDWIDTH=${kbps * 1_300}\n${at}/index.m3u8\n`,
    );
    return `#EXTM3U\n#EXT-X-INDEPENDENT-SEGMENTS\n${variants.join("")}`;
  }

  keep(file) {
    const kept = this.#media.get(file) ?? this.read(file);
    this.#media.set(file, kept);
    kept.catch(() => this.#media.delete(file));
    return kept;
  }

  /** Returns the bytes of a segment or a part, by any of its URLs. */
  file(uri) {
    return this.keep(new URL(uri).pathname.split("/").slice(2).join("/"));
  }

  async end() {
    await this.encoder?.end();
    this.server?.end();
  }
}
