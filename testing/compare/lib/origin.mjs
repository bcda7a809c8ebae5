// Makes a live stream with ffmpeg, and starts the CDN that serves it.
import { createHash } from "node:crypto";
import { mkdir, readFile, readdir, rm, stat } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { basename, join } from "node:path";
import { Program, until } from "../../../testing/browser/processes.mjs";
import { signedQuery } from "./signed_urls.mjs";

export const PROGRAMS =
  process.env.ESPALIER_BIN_DIR ??
  fileURLToPath(new URL("../../../target/release", import.meta.url));

export const SEGMENT_SECONDS = 2;
const WINDOW = 15;

/** No viewer asks for a segment that is older than this. */
const OLD_MS = 120_000;

const SOUND = "-re -f lavfi -i sine=sample_rate=48000";
const X264 = "-c:v libx264 -preset ultrafast -tune zerolatency -threads 1 -pix_fmt yuv420p";
const HLS =
  `-f hls -hls_time ${SEGMENT_SECONDS} -hls_list_size ${WINDOW} -master_pl_name master.m3u8 ` +
  "-hls_flags program_date_time+temp_file+independent_segments";
const HLS_FILES = "-hls_segment_filename seg%v-%06d.ts stream%v.m3u8";
const words = (...lines) => lines.flatMap((line) => line.split(" "));

/** The rate of the video in kbit/s, if a rendition is delivered at `rate` Mbit/s. */
const videoRate = (rate) => Math.round(rate * 1000 - 200);

/**
 * The picture is small and cheap to decode, so that many viewers fit on one machine. The stream is
 * padded to a constant rate, because bytes are measured. `rates` are those of the renditions.
 */
function encoder(rates) {
  const names = rates.map((_, index) => `v${index}`);
  const sizes = names.map((name, index) => {
    const height = 180 - 36 * (rates.length - 1 - index);
    return `[${name}]scale=${(height * 16) / 9}:${height}[${name}s]`;
  });
  const renditions = rates.flatMap((rate, index) => {
    const video = videoRate(rate);
    return words(
      `-map [v${index}s] -map 1:a -b:v:${index} ${video}k -minrate:v:${index} ${video}k`,
      `-maxrate:v:${index} ${video}k -bufsize:v:${index} ${video}k`,
    );
  });
  const group = 15 * SEGMENT_SECONDS;
  return [
    ...words("-nostdin -loglevel error -re -f lavfi -i testsrc2=size=320x180:rate=15", SOUND),
    ...["-filter_complex", `[0:v]split=${rates.length}[${names.join("][")}];${sizes.join(";")}`],
    ...renditions,
    ...words(
      `${X264} -x264-params nal-hrd=cbr -g ${group} -keyint_min ${group} -sc_threshold 0`,
      `-c:a aac -b:a 96k ${HLS}`,
    ),
    ...["-var_stream_map", rates.map((_, index) => `v:${index},a:${index}`).join(" ")],
    ...words(HLS_FILES),
  ];
}

/** A tiny frame without audio, which costs almost nothing to show. MPEG-TS adds 3 % to the video. */
function lightEncoder([rate]) {
  const video = `${Math.round(rate * 970)}k`;
  const group = 5 * SEGMENT_SECONDS;
  return words(
    `-nostdin -loglevel error -re -f lavfi -i testsrc2=size=64x36:rate=5 ${X264}`,
    `-b:v ${video} -minrate ${video} -maxrate ${video} -bufsize ${video} -x264-params nal-hrd=cbr`,
    `-g ${group} -keyint_min ${group} -sc_threshold 0 ${HLS} -var_stream_map v:0 ${HLS_FILES}`,
  );
}

/** The same picture, with segments in parts of half a second. */
function encoderInParts(rate) {
  const video = videoRate(rate);
  return [
    `-nostdin -loglevel error -re -f lavfi -i testsrc2=size=320x180:rate=16 ${SOUND}`,
    `-map 0:v -map 1:a ${X264} -b:v ${video}k -minrate ${video}k -maxrate ${video}k`,
    `-bufsize ${video / 2}k -x264-params nal-hrd=cbr -g 32 -keyint_min 32 -sc_threshold 0`,
    "-c:a aac -b:a 96k -f mp4 -flush_packets 1 -frag_duration 500000",
    "-movflags frag_keyframe+empty_moov+default_base_moof -",
  ].join(" ");
}

export class Origin {
  #hashes = {};

  /**
   * `live` is a folder for the stream, and `pages` that of the viewers' pages. `host` is the address
   * at which viewers find both. `stream` has the renditions' `rates` in Mbit/s, the lowest first,
   * and says whether segments come in `parts`, and whether it `isLight`.
   */
  constructor({ live, pages, host, stream }) {
    Object.assign(this, { live, pages, host, stream });
  }

  /**
   * Starts the stream. Resolves when the playlist has a whole window, like that of a
   * stream that has run for long.
   */
  async start() {
    const { rates, parts, isLight } = this.stream;
    await mkdir(this.live, { recursive: true });
    const program = fileURLToPath(new URL("cdn.mjs", import.meta.url));
    const args = ["--pages", this.pages, "--host", isLight ? "0.0.0.0" : this.host];
    if (parts) args.push("--upstream", await this.startInParts());
    else {
      const encoding = isLight ? lightEncoder(rates) : encoder(rates);
      this.encoder = new Program("ffmpeg", encoding, { cwd: this.live });
      args.push("--live", this.live);
    }
    this.cdn = new Program(process.execPath, [program, ...args]);
    // A light stream plays in the headless shell, whose only secure context without TLS is this name.
    const hostName = isLight ? "localhost" : this.host;
    this.uri = `http://${hostName}:${await this.cdn.announced("CDN_PORT")}`;
    this.playlist = `${this.uri}/live/master.m3u8`;
    const playlist = parts ? "index.m3u8" : "stream0.m3u8";
    await until("a full playlist", async () => {
      if (!this.encoder.running) throw new Error(this.encoder.log);
      const text = await (await fetch(`${this.uri}/live/${playlist}`)).text();
      return text.split("#EXTINF").length > (parts ? 4 : WINDOW);
    });
  }

  async startInParts() {
    const espalier = join(PROGRAMS, "espalier");
    // The encoder ends when its reader ends.
    const line = `exec "${espalier}" origin < <(exec ffmpeg ${encoderInParts(this.stream.rates[0])})`;
    this.encoder = new Program("bash", ["-c", line], { cwd: this.live });
    const playlist = await this.encoder.announced("ESPALIER_ORIGIN");
    return playlist.replace("/master.m3u8", "");
  }

  /** Returns the URL of a client's own playlist, in which all URLs are signed for that client. */
  signedPlaylist(client) {
    return `${this.uri}/signed/master.m3u8${signedQuery(client, "master.m3u8")}`;
  }

  get processes() {
    return { encoder: this.encoder.child.pid, cdn: this.cdn.child.pid };
  }

  async counts() {
    return (await fetch(`${this.uri}/counts`)).json();
  }

  /** Prepares for a run. During the run all segments are kept, to compare fragments with them. */
  async countAnew() {
    await fetch(`${this.uri}/counts`, { method: "DELETE" });
    for (const name of (await readdir(this.live)).filter((name) => name.endsWith(".ts"))) {
      const file = join(this.live, name);
      if (Date.now() - (await stat(file)).mtimeMs > OLD_MS) await rm(file);
    }
  }

  /** Returns how many fragments, given by URL and hash, differ from the origin's. */
  async countWrong(fragments) {
    const wrong = fragments.map(async ({ uri, hash }) => {
      const file = join(this.live, basename(new URL(uri).pathname));
      // Segments in parts are not stored, so viewers are compared with each other.
      this.#hashes[uri] ??= this.stream.parts
        ? hash
        : readFile(file).then((bytes) => createHash("sha256").update(bytes).digest("hex"));
      return (await this.#hashes[uri]) === hash ? 0 : 1;
    });
    return (await Promise.all(wrong)).reduce((sum, one) => sum + one, 0);
  }

  async end() {
    await Promise.all([this.encoder?.end(), this.cdn?.end()]);
  }
}
