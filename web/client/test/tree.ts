/** A real supply whose viewer holds what a test gives it, and a CDN that answers at once. */
import { vi } from "vitest";
import { CHUNK_SIZE } from "../src/constants/media/limits.js";
import { hashOf } from "../src/media/statement.js";
import { Supply } from "../src/players/supply.js";

export const CDN = "https://cdn.example/live";
export const LENGTH = 2 * CHUNK_SIZE;
export const urlOf = (sequence: number, track = 0) => `${CDN}/v${track}-${sequence}.m4s`;
export const bytesOf = (sequence: number) => new Uint8Array(LENGTH).fill(sequence);
export const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);

/** `bitrates` are those of the variants. Each begins with the segments 31 to 35, none of them held. */
export function tree(bitrates = [500_000]) {
  vi.useFakeTimers();
  const cdn = vi.fn(async (url: string, { headers }: any) => {
    const [from, to] = (headers?.Range ?? `0-${LENGTH}`).match(/\d+/g).map(Number);
    return new Response(bytesOf(Number(/-(\d+)/.exec(url)![1])).slice(from, to + 1), {
      status: 206,
    });
  });
  const supply = new Supply({ endpoints: [], channel: "news", consent: "off" }, cdn);
  const [objects, held] = [[] as any[], new Map<unknown, number>()];
  const viewer = {
    counters: {} as object | undefined,
    memoryBytes: 64e6,
    descriptors: (track: number) => objects.filter(({ key }) => key.track === track),
    loaded: (key: any) => held.get(key) ?? 0,
    readFrom: (key: any, at: number) =>
      viewer.loaded(key) > at && bytesOf(Number(key.sequence)).buffer.slice(at, held.get(key)),
    isUnreadable: () => false,
    isFetching: () => false,
    lag: { usual: 0, worst: 0 },
    want: vi.fn(() => true),
    wantTracks: vi.fn(),
    playerFetches: vi.fn(),
    playerSeeks: vi.fn(),
    playerLoaded: vi.fn(),
    setFindings: vi.fn(),
  };
  for (const name of Object.keys(viewer))
    Object.defineProperty(supply.viewer, name, { get: () => Reflect.get(viewer, name) });
  const { onPublication: publish, request: engineFetches } = (supply.viewer as any).options;
  const sign = (sequence: number, track = 0, more: any = {}) => {
    const hash = hashOf(bytesOf(sequence).subarray(CHUNK_SIZE));
    const key = {
      track,
      epoch: 0,
      kind: "segment",
      sequence: BigInt(sequence),
      part: 0,
      ...more.key,
    };
    const [uri, chunkHashes] = [urlOf(sequence, track), new Uint8Array([...hash, ...hash])];
    objects.push({ length: LENGTH, durationMs: 2_000, uri, chunkHashes, ...more, key });
    publish({ type: "listed", descriptor: objects.at(-1) });
    return key;
  };
  const hold = (object: unknown, bytes = LENGTH) => {
    held.set(object, bytes);
    publish({ type: bytes < LENGTH ? "chunk" : "complete", object, from: { cdnBytes: 0 } });
  };
  const tracks = bitrates.map((bandwidthBps, index) => {
    for (let sequence = 31; sequence <= 35; sequence++) sign(sequence, index);
    return {
      kind: "variant",
      index,
      name: `v${index}`,
      uri: `${CDN}/v${index}.m3u8`,
      bandwidthBps,
    };
  });
  publish({ type: "header", header: { type: "master", playlist: "", tracks } });
  publish({ type: "header", header: { type: "track", track: 0, targetMs: 2_000 } });
  const ask = (url: string, { buffer = 6_000, behind, ...more }: any = {}) => {
    const [replies, emptyAt] = [[] as any[], performance.now() + buffer];
    const request = {
      url,
      deadline: () => emptyAt - performance.now(),
      send: cdn.bind(0, url),
      ...more,
    };
    const track = supply.requested(request, undefined, behind) ?? (tracks[0] as any);
    const take = (reply: any) => reply.type !== "wait" && replies.push(reply);
    const pending = supply.deliver(track, request, take);
    return { ...pending, replies };
  };
  const received = () => viewer.wantTracks.mock.lastCall?.[0].join() ?? "*none";
  const measure = (bps: number) => supply.downloaded(bps / 8, 1_000, 1_000, true);
  return {
    supply,
    viewer,
    objects,
    cdn,
    publish,
    engineFetches,
    sign,
    hold,
    ask,
    received,
    measure,
  };
}
