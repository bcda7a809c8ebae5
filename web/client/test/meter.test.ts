/** Tests what a page measures, and that no measurement is sent twice. */
import { beforeEach, expect, test, vi } from "vitest";
import {
  MeasureRequestSchema,
  MeasureResponseSchema,
  type MeasureRequest,
} from "../src/gen/espalier/v1/measurement_pb.js";
import { create, fromBinary, toBinary } from "../src/media/protobuf.js";
import { Meter } from "../src/players/meter.js";

/** A media element whose state a test sets. */
class Video extends EventTarget {
  paused = true;
  autoplay = true;
  seeking = false;
  readyState = 0;

  /** Changes the state, and stays in it for some time. */
  async become(event: string, state: Partial<Video>, ms: number) {
    Object.assign(this, state).dispatchEvent(new Event(event));
    await vi.advanceTimersByTimeAsync(ms);
  }
}

let received: (MeasureRequest & { host: string })[];
let nodes: { down: string[]; losesAnswers: boolean; recording: boolean; admitted: boolean };
let page: EventTarget;

async function node(uri: string, { body }: { body: Uint8Array }): Promise<Response> {
  const { host } = new URL(uri);
  if (nodes.down.includes(host)) throw new TypeError("refused");
  const request = fromBinary(MeasureRequestSchema, body.subarray(5));
  if (request.measurements.length > 0) received.push({ ...request, host });
  if (request.measurements.length > 0 && nodes.losesAnswers) throw new TypeError("reset");
  const { recording, admitted } = nodes;
  const answer = toBinary(
    MeasureResponseSchema,
    create(MeasureResponseSchema, { recording, admitted }),
  );
  const frame = new Uint8Array([0, 0, 0, 0, answer.length, ...answer]);
  return new Response(frame, { headers: { "grpc-status": "0" } });
}

beforeEach(() => {
  [received, page] = [[], new EventTarget()];
  nodes = { down: [], losesAnswers: false, recording: true, admitted: false };
  vi.useFakeTimers();
  vi.stubGlobal("fetch", node);
  vi.stubGlobal("navigator", { userAgent: "" });
  vi.stubGlobal("addEventListener", page.addEventListener.bind(page));
  vi.stubGlobal("removeEventListener", page.removeEventListener.bind(page));
});

/** Opens a page that reads a byte each millisecond. */
function open() {
  const [video, askAgain, token] = [new Video(), vi.fn(), vi.fn(() => "t")];
  const began = performance.now();
  const meter = new Meter(
    { endpoints: ["https://one", "https://two"], channel: "news", token },
    { peer: "00000000000000aa", hasSession: false, statistics: () => undefined, askAgain },
    "test",
    () => ({
      ...{ fromCdn: performance.now() - began, fromPeers: 0, toPeers: 0, estimated: false },
      ...{ consent: "off", height: 720, bitrate: 3e6, download: NaN, latencyMs: 6000 },
    }),
  );
  meter.follow(video as any);
  return { meter, video, askAgain, token };
}

const PLAYS = { paused: false, seeking: false, readyState: 4 };
const all = () => received.flatMap(({ measurements }) => measurements);
/** The minutes that were received, each by the bytes at its end. */
const minutes = () => all().map(({ after }) => Number(after!.bytesFromCdn) / 60_000);

test("only waits that interrupt playback are stalls", async () => {
  const { meter, video } = open();
  await video.become("play", { paused: false }, 800);
  await video.become("playing", PLAYS, 5_000);
  await video.become("waiting", { readyState: 2 }, 100);
  await video.become("playing", PLAYS, 5_000);
  await video.become("seeking", { seeking: true, readyState: 1 }, 3_000);
  await video.become("seeked", { seeking: false, readyState: 2 }, 500);
  await video.become("playing", PLAYS, 5_000);
  await video.become("pause", { paused: true }, 40_000);
  await video.become("playing", PLAYS, 100);
  // This stall lasts beyond the minute, and the player seeks to end it.
  await video.become("waiting", { readyState: 2 }, 1_000);
  await video.become("seeking", { seeking: true }, 1_000);
  await video.become("playing", PLAYS, 900);
  meter.close();
  await vi.advanceTimersByTimeAsync(200_000);
  const [first, last] = all();
  expect(all()).toHaveLength(2);
  expect(first).toMatchObject({ last: false, consent: "off", rendition: "720p", downloadBps: 0n });
  expect(last).toMatchObject({ last: true, before: { stalls: 1n, stallMs: 500n } });
  const totals = { firstFrameMs: 800n, watchedMs: 16_000n, stalls: 1n, stallMs: 2_000n };
  expect(last!.after).toMatchObject(totals);
});

test("measurements wait for a node, and are not repeated if their call fails", async () => {
  const { video, token } = open();
  await video.become("playing", PLAYS, 61_000);
  nodes.down = [received[0]!.host];
  await vi.advanceTimersByTimeAsync(60_000);
  nodes.down = ["one", "two"];
  await vi.advanceTimersByTimeAsync(60_000);
  expect(minutes()).toEqual([1, 2]);
  [nodes.down, nodes.losesAnswers] = [[], true];
  await vi.advanceTimersByTimeAsync(120_000);
  expect(minutes()).toEqual([1, 2, 3, 4, 5]);
  expect(all().map(({ agoMs }) => agoMs)).toEqual([0, 0, 60_000, 0, 0]);
  expect(token).toHaveBeenCalledOnce();
});

test("a page that is closed sends its end at once, and begins anew when it returns", async () => {
  const { video } = open();
  await video.become("playing", PLAYS, 30_000);
  page.dispatchEvent(new Event("pagehide"));
  expect(all()).toMatchObject([{ last: true, after: { bytesFromCdn: 30_000n } }]);
  page.dispatchEvent(new Event("pageshow"));
  await vi.advanceTimersByTimeAsync(61_000);
  expect(minutes()).toEqual([0.5, 1]);
  expect(all()[1]!.before).toBeUndefined();
});

test("a node's answer lets the viewer join, or ends the measurements", async () => {
  const { video, askAgain } = open();
  await video.become("playing", PLAYS, 61_000);
  expect(askAgain).not.toHaveBeenCalled();
  [nodes.admitted, nodes.recording] = [true, false];
  await vi.advanceTimersByTimeAsync(600_000);
  expect(askAgain).toHaveBeenCalledOnce();
  expect(minutes()).toEqual([1, 2]);
});
