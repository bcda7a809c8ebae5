// A live MPD with real media as a broadcaster sends it: keyframes at changes of scene, an advertisement from
// another host with ids of its own, and a clock that is 45 s behind.
import { mkdtemp, readFile } from "node:fs/promises";
import { basename } from "node:path";
import { run } from "./namespaces.mjs";
import { begin, serve } from "./http.mjs";

const BEHIND_MS = 45_000;
/** The source, the start and the end of each period in seconds. The stream is 20 s old when it begins. */
const PERIODS = [
  ["tv", 0, 50],
  ["ad", 50, 60],
  ["tv", 60, 150],
];
const AGE_MS = 20_000;
const KEYFRAMES = [0, 1.6, 4.2, 6, 8.4];

/** Encodes a source, and returns its video and its audio. */
async function encode(folder, name, picture, seconds) {
  const times = Array.from({ length: seconds / 10 }, (_, ten) =>
    KEYFRAMES.map((second) => second + ten * 10),
  );
  await run(
    `ffmpeg -v error -f lavfi -i ${picture}:r=15 -f lavfi -i sine=r=48000 -t ${seconds} -pix_fmt yuv420p -c:v libx264 -preset ultrafast ` +
      `-force_key_frames ${times} -b:v 1400k -maxrate 1400k -bufsize 200k -x264-params filler=1 -c:a aac -aac_coder fast -f dash -seg_duration 1.5 ` +
      `-init_seg_name ${name}$RepresentationID$.mp4 -media_seg_name ${name}$RepresentationID$-$Number$.m4s ${folder}/${name}.mpd`,
  );
  const sets = (await readFile(`${folder}/${name}.mpd`, "utf8")).split("<AdaptationSet").slice(1);
  return sets.map((set) => {
    const lengths = [...set.matchAll(/<S [^>]*d="(\d+)"(?: r="(\d+)")?/g)].flatMap(([, d, r = 0]) =>
      Array(+r + 1).fill(+d),
    );
    let end = 0;
    return {
      kind: /contentType="(\w+)"/.exec(set)[1],
      tag: /<Representation [^>]*>/.exec(set)[0].replace('id="', `id="${name}`),
      scale: +/timescale="(\d+)"/.exec(set)[1],
      segments: lengths.map((d, index) => ({ number: index + 1, t: end, d, end: (end += d) })),
    };
  });
}

export class BroadcastOrigin {
  /** The requests for segments of each channel, without the signer's. */
  requests = [];

  async start(stage) {
    this.folder = await mkdtemp(`${stage.directory}/broadcast-`);
    this.sources = {
      tv: await encode(this.folder, "tv", "testsrc2=s=320x180", 150),
      ad: await encode(this.folder, "ad", "testsrc=s=256x144", 10),
    };
    this.hosts = {};
    for (const name of ["tv", "ad"]) {
      const server = await serve(this.#answer.bind(this));
      stage.servers.push(server);
      this.hosts[name] = server.uri;
    }
  }

  /** Lets the stream begin. */
  begin() {
    this.zero = Date.now() - AGE_MS;
  }

  get seconds() {
    return (Date.now() - this.zero) / 1000;
  }

  playlist(channel) {
    return `${this.hosts.tv}/${channel}/live.mpd`;
  }

  file(uri) {
    return readFile(`${this.folder}/${basename(uri.split("?")[0])}`);
  }

  #period(channel, [name, start, end]) {
    const zero = name === "ad" ? start : 0;
    const sets = this.sources[name].map(({ kind, tag, scale, segments }) => {
      const at = (ticks) => zero + ticks / scale;
      const listed = segments.filter(
        (segment) =>
          at(segment.end) > start + 0.1 &&
          at(segment.t) < end - 0.1 &&
          at(segment.end) <= this.seconds,
      );
      return (
        listed.length > 0 &&
        `<AdaptationSet contentType="${kind}" mimeType="${kind}/mp4">${tag}
        <SegmentTemplate timescale="${scale}" presentationTimeOffset="${(start - zero) * scale}" startNumber="${listed[0].number}"
          initialization="$RepresentationID$.mp4" media="$RepresentationID$-$Number$.m4s">
        <SegmentTimeline>${listed.map(({ t, d }) => `<S t="${t}" d="${d}"/>`).join("")}</SegmentTimeline>
        </SegmentTemplate></Representation></AdaptationSet>`
      );
    });
    return sets.every(Boolean)
      ? `<Period id="${start}" start="PT${start}S"><BaseURL>${this.hosts[name]}/${channel}/</BaseURL>${sets.join("")}</Period>`
      : "";
  }

  async #answer({ url, headers }, response) {
    const [, channel, name] = url.split(/[/?]/);
    const date = (ms) => new Date(ms - BEHIND_MS).toISOString();
    if (channel === "time") return response.end(date(Date.now()));
    if (name === "live.mpd")
      return response.end(`<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-live:2011" type="dynamic"
        availabilityStartTime="${date(this.zero)}" publishTime="${date(Date.now())}" minimumUpdatePeriod="PT2S" minBufferTime="PT2S"
        timeShiftBufferDepth="PT30S" suggestedPresentationDelay="PT9S">${PERIODS.map((period) => this.#period(channel, period)).join("")}
        <UTCTiming schemeIdUri="urn:mpeg:dash:utc:http-iso:2014" value="${this.hosts.tv}/time"/></MPD>`);
    const body = begin(response, name, await this.file(name));
    if (headers["x-peer-id"] !== "signer" && name.endsWith(".m4s"))
      this.requests.push({ channel, name, bytes: body.length, at: this.seconds });
    return response.end(body);
  }
}
