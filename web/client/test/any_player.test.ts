/** Tests the script's parts: finding tracks, samples, the screen and the question. */
import { expect, test, vi } from "vitest";
import { Screen } from "../src/any/screen.js";
import { wordsFor } from "../src/any/words.js";
import { mistakeIn } from "../src/options.js";
import { readExamples, readSamples } from "../src/players/requests.js";
import { Samples } from "../src/players/samples.js";
import { Tracks } from "../src/players/tracks.js";
import { Urls } from "../src/players/urls.js";
import { problemOf } from "../src/shell/session.js";

const CDN = "https://cdn.example/live";

test("a segment's track is the one with the most similar URLs", async () => {
  const request = vi.fn(async (url: string) => {
    const name = /(\w+)\.m3u8/.exec(url)![1];
    return new Response(`#EXTM3U\n#EXTINF:2,\n${name}seg8.ts\n#EXTINF:2,\n${name}seg9.ts\n`);
  });
  const example = (at: number) => `example=${encodeURIComponent(`${CDN}/a/${at}.m4s`)}`;
  const all: any[] = [
    ...["v0", "v1"].map((name) => ({ name, uri: `${CDN}/${name}.m3u8` })),
    { name: "a0", uri: `${CDN}/x.mpd#representation=a&${example(1)}&${example(2)}` },
  ];
  const context: any = { commands: [], viewer: { descriptors: () => [] } };
  const tracks = new Tracks(context, new Urls());
  tracks.master = { tracks: all } as any;
  const of = async (url: string) => {
    while (tracks.searches(url)) {
      const [, track] = context.commands.pop();
      tracks.listed(track, await readExamples(track.uri, request));
    }
    const found = tracks.known(url);
    return found && [found.track.name, found.isExact];
  };
  expect(await of(`${CDN}/v1seg10.ts`)).toEqual(["v1", true]);
  expect(await of(`${CDN}/a/12345.m4s`)).toEqual(["a0", true]);
  expect(await of("https://edge.example/token/v0seg10.ts")).toEqual(["v0", false]);
  expect(await of("https://ads.example/spots/car_720p_1.mp4")).toBeUndefined();
  expect(request).toHaveBeenCalledTimes(2);
});

test.each([
  ["the same bytes", 9_000, -1, 206, true],
  ["another beginning", 9_000, 700, 206, false],
  ["another end", 9_000, 8_999, 206, false],
  ["a longer file", 9_001, -1, 206, false],
  ["a shorter file", 8_999, -1, 206, false],
  ["a server without ranges", 9_000, -1, 200, false],
  ["a blackout", 9_000, -1, 403, false],
])("samples of %s", async (_, length, changed, status, isSame) => {
  const own = Uint8Array.from({ length }, (_, at) => Number(at === changed));
  const send = async ({ headers }: any) => {
    const [from, to] = headers.Range.match(/\d+/g).map(Number);
    return new Response(own.slice(from, to + 1), { status });
  };
  const samples = new Samples(9_000, false);
  expect(samples.confirm(new ArrayBuffer(9_000))).toBe(false);
  samples.bytes = await readSamples({ send }, samples.ranges, new AbortController().signal);
  expect([samples.confirm(new ArrayBuffer(9_000)), !samples.bytes]).toEqual([
    isSame,
    status === 200,
  ]);
});

test("the question follows the page's language, and the page's own words come first", () => {
  for (const tag of "de-AT es fr it ja nl pl pt_BR ru tr ZH".split(" ")) {
    const words = wordsFor(tag, {});
    expect(words.lang).toBe(tag.slice(0, 2).toLowerCase());
    expect(Object.values(words)).not.toContain("");
  }
  expect(wordsFor("fi", { yes: "Jaa" })).toMatchObject({
    lang: "en",
    yes: "Jaa",
    no: "No, thanks",
  });
});

test("a node's URL without a scheme, or with a path, is named as the mistake", () => {
  expect(mistakeIn({ endpoints: ["node.example:8443"], channel: "news" })).toContain("no scheme");
  expect(mistakeIn({ endpoints: ["//node.example", "/", "./node"], channel: "news" })).toBe(
    undefined,
  );
  const problem = (url: string) => problemOf(url, new Error("status 404"), false);
  expect(problem("https://node.example/dashboard")).toMatch(/no path.*https:\/\/node.example$/);
  expect(problem("https://node.example/")).toBe("status 404");
});

test("a video that plays on outside the document, in picture-in-picture, stays the live one", () => {
  class Video {
    isConnected = true;
    paused = false;
    readyState = 4;
    duration = Infinity;
    currentSrc = "blob:stream";
  }
  const [video, screen] = [new Video(), new Screen()];
  vi.stubGlobal("HTMLMediaElement", Video);
  vi.stubGlobal("document", { querySelectorAll: () => (video.isConnected ? [video] : []) });
  const shown = [{}, { isConnected: false }, { paused: true }].map((change) => {
    Object.assign(video, change);
    screen.look();
    return screen.live;
  });
  expect(shown).toEqual([video, video, undefined]);
});

test("a live stream is preferred to a wider film that was taken for the channel's recording", () => {
  class Video {
    isConnected = true;
    readyState = 4;
    duration = 60;
    played = [];
    constructor(
      readonly currentSrc: string,
      readonly clientWidth: number,
    ) {}
  }
  vi.useFakeTimers();
  const [film, stream, screen] = [
    new Video("blob:film", 400),
    new Video("blob:live", 300),
    new Screen(),
  ];
  vi.stubGlobal("HTMLMediaElement", Video);
  vi.stubGlobal("document", { querySelectorAll: () => [film, stream] });
  for (let look = 0; look < 3; look++) {
    screen.look();
    screen.choice.confirmed = film.currentSrc;
    stream.duration += 4;
    vi.advanceTimersByTime(4_000);
  }
  vi.useRealTimers();
  expect(screen.live).toBe(stream);
});

test("a radio outside the document is found, and the getter is restored", () => {
  class Audio {
    currentSrc = "blob:radio";
    duration = Infinity;
    readyState = 4;
    get buffered() {
      return "ranges";
    }
  }
  vi.stubGlobal("HTMLMediaElement", Audio);
  vi.stubGlobal("document", { querySelectorAll: () => [] });
  const getter = () => Object.getOwnPropertyDescriptor(Audio.prototype, "buffered")!.get;
  const [screen, radio, plain] = [new Screen(), new Audio(), getter()];
  screen.look(false);
  expect(getter()).toBe(plain);
  screen.look(true);
  expect([screen.live, radio.buffered]).toEqual([undefined, "ranges"]);
  screen.look(true);
  expect(screen.live).toBe(radio);
  expect(getter()).toBe(plain);
});
