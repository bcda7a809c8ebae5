// Serves a live stream through a simulated CDN that counts requests, and the
// workspace's pages and bundles.
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { begin, serve } from "./http.mjs";
import { WEB } from "./packages.mjs";
import { Program, until } from "./processes.mjs";

const PAGES = new URL("pages/", import.meta.url).pathname;

/** A service worker serves only the pages in its own folder and below. */
const AT_ROOT = {
  "/espalier-worker.js": join(WEB, "client/dist/scripts/espalier-worker.js"),
  "/site-worker.js": join(PAGES, "site-worker.js"),
};

/** Returns the file for a URL's path: a page of the scenes, or a file of `web`. */
function fileAt(path) {
  if (path in AT_ROOT) return AT_ROOT[path];
  if (path.startsWith("/pages/")) return join(PAGES, path.slice("/pages/".length));
  return join(WEB, path.replace(/^\/worker-of-([\d.]+)\.js$/, "released/$1/espalier-worker.js"));
}

const PICTURE = "-re -f lavfi -i testsrc2=size=320x180:rate=15 -re -f lavfi -i sine";
const AUDIO = "-c:a aac -b:a 64k";
const HLS = "-f hls -hls_time 2 -hls_list_size 15";

const video = (kbps, stream = "") =>
  ["b", "minrate", "maxrate", "bufsize"].map((name) => `-${name}:v${stream} ${kbps}k`).join(" ");
const CODEC =
  "-c:v libx264 -preset ultrafast -tune zerolatency -g 30 -keyint_min 30 -sc_threshold 0 -x264-params nal-hrd=cbr";

/** One media playlist, in MPEG-TS. */
export const SINGLE = {
  playlist: "live.m3u8",
  watched: "live.m3u8",
  words:
    `${PICTURE} ${CODEC} ${video(1400)} ${AUDIO} ${HLS} ` +
    "-hls_flags program_date_time+temp_file -hls_segment_filename seg-%d.ts live.m3u8",
};

/** The same with little work for a player, so that two cores carry nine of them. */
export const LIGHT = {
  ...SINGLE,
  words: SINGLE.words
    .replace("320x180:rate=15", "160x90:rate=5")
    .replace("-g 30 -keyint_min 30", "-g 10 -keyint_min 10")
    .replace(video(1400), video(300)),
};

/** One media playlist, in fMP4. */
export const FRAGMENTED = {
  ...SINGLE,
  words:
    `${PICTURE} ${CODEC} ${video(1400)} ${AUDIO} ${HLS} -hls_segment_type fmp4 ` +
    "-hls_flags program_date_time+temp_file -hls_segment_filename seg-%d.m4s live.m3u8",
};

/** A master playlist with two renditions, in fMP4. */
export const RENDITIONS = {
  playlist: "master.m3u8",
  watched: "v1/live.m3u8",
  words:
    `${PICTURE} -map 0:v -map 1:a -map 0:v -map 1:a ${CODEC} ${video(1400, ":0")} ${video(300, ":1")} ${AUDIO} ${HLS} ` +
    "-hls_flags program_date_time+temp_file+independent_segments -hls_segment_type fmp4 -master_pl_name master.m3u8 " +
    "-var_stream_map v:0,a:0_v:1,a:1 -hls_segment_filename v%v/seg-%d.m4s v%v/live.m3u8",
};

/**
 * Video, audio and subtitles in separate playlists, all encrypted. `key.txt` names the key file,
 * `key.bin`. The text of the subtitles comes from `words.vtt`.
 */
export const APART = {
  playlist: "master.m3u8",
  watched: "v1/live.m3u8",
  words:
    `${PICTURE} -re -i words.vtt -map 0:v -map 1:a -map 2:s ${CODEC} ${video(1400)} ${AUDIO} -c:s webvtt ` +
    `${HLS} -hls_key_info_file key.txt ` +
    "-hls_flags program_date_time+temp_file+independent_segments -master_pl_name master.m3u8 " +
    "-var_stream_map v:0,s:0,agroup:sound,sgroup:words_a:0,agroup:sound -hls_segment_filename v%v/seg-%d.ts v%v/live.m3u8",
};

/** One set of files with an MPD and with playlists. `form` has ffmpeg's options for the MPD. */
export const dash = (form = "", kbps = 1400) => ({
  playlist: "master.m3u8",
  watched: "media_0.m3u8",
  words:
    `${PICTURE} -map 0:v -map 1:a ${CODEC} ${video(kbps)} -pix_fmt yuv420p ${AUDIO} -f dash ` +
    `-seg_duration 2 -window_size 15 -extra_window_size 1000 -hls_playlist 1 ${form} live.mpd`,
});

/** Returns ffmpeg's options for sending MPEG-TS to a packager. */
export const transport = (address) =>
  `${PICTURE} -map 0:v -map 1:a ${CODEC} ${video(1400)} -pix_fmt yuv420p ${AUDIO} -f mpegts ${address}`;

export class Origin {
  /** Media bytes that viewers have fetched, by channel. The signer's requests are not counted. */
  carried = new Map();
  /** The same with the signer's requests. */
  sent = new Map();
  /** Channels whose media require a session header, and the number of requests without one. */
  locked = new Map();
  /** Channels that are gone, and channels whose media fail, with the number of requests. */
  closed = new Set();
  troubled = new Map();
  /** How much later than viewers the signer gets media, in ms. */
  signerDelay = 0;

  constructor(directory, stream = SINGLE) {
    this.directory = directory;
    this.stream = stream;
  }

  async start() {
    this.server = await serve(this.answer.bind(this), { allowed: "range, x-session" });
    this.uri = this.server.uri;
    // ffmpeg needs a space within `-var_stream_map` and `-adaptation_sets`, which is written as `_`.
    const words = `-nostdin -loglevel error ${this.stream.words}`.split(/ +/);
    this.encoder = new Program(
      "ffmpeg",
      words.map((word) => word.replace(/_([av]:|id=)/, " $1")),
      { cwd: this.directory },
    );
    await until("four segments", async () => {
      if (!this.encoder.running) throw new Error(this.encoder.log);
      const playlist = join(this.directory, this.stream.watched);
      return (await readFile(playlist, "utf8")).split("#EXTINF").length > 4;
    });
  }

  /** Returns the stream's URL for a channel. Each channel has URLs of its own. */
  playlist(channel) {
    return `${this.uri}/live/${channel}/${this.stream.playlist}`;
  }

  /** Answers a request. `/live/` is the CDN, and everything else is a file of the workspace. */
  async answer(request, response) {
    const { pathname } = new URL(request.url, this.uri);
    const [, live, channel, file] = /^\/(live)\/([^/]+)\/(.+)$/.exec(pathname) ?? [];
    if (this.closed.has(channel)) return response.writeHead(404).end();
    const isMedia = live && !/\.(m3u8|mpd)$/.test(pathname);
    if (isMedia && this.troubled.has(channel) && request.headers["x-peer-id"] !== "signer") {
      this.troubled.set(channel, this.troubled.get(channel) + 1);
      return response.writeHead(503).end();
    }
    const path = live ? join(this.directory, file) : fileAt(pathname);
    if (
      this.locked.has(channel) &&
      !request.headers["x-session"] &&
      !request.headers["x-peer-id"]
    ) {
      this.locked.set(channel, this.locked.get(channel) + 1);
      return response.writeHead(403).end();
    }
    if (live && !isMedia && this.stream.rewrite)
      return response.end(this.stream.rewrite(await readFile(path, "utf8")));
    const body = begin(response, path, await readFile(path));
    if (isMedia && request.headers["x-peer-id"] === "signer") await sleep(this.signerDelay);
    if (isMedia && request.headers["x-peer-id"] !== "signer")
      this.carried.set(channel, (this.carried.get(channel) ?? 0) + body.length);
    if (isMedia) this.sent.set(channel, (this.sent.get(channel) ?? 0) + body.length);
    response.end(body);
  }

  /** Returns the original bytes of a segment, by any of its URLs. */
  file(uri) {
    const { pathname } = new URL(uri, this.playlist("any"));
    return readFile(join(this.directory, ...pathname.split("/").slice(3)));
  }

  async end() {
    await this.encoder?.end();
    this.server?.end();
  }
}
