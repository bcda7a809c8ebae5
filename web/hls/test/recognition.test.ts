/** Tests when a viewer learns that the tree has another stream. */
import { beforeEach, expect, test, vi } from "vitest";
import { Library } from "../src/library.js";
import { Matcher } from "../src/matcher.js";
import { OwnPlaylists } from "../src/own_playlists.js";
import { Recognition } from "../src/recognition.js";

const LIST = "https://cdn.example/other.m3u8";
const rendition = { kind: "variant", uri: LIST, attributes: {} } as const;

beforeEach(() => {
  vi.useFakeTimers();
});

/** Returns a viewer whose tree has these segments. */
function viewer(segments: unknown[]) {
  const track = { index: 0, name: "v0", kind: "variant", playsWith: [], uri: "a", bandwidthBps: 1 };
  const store = { descriptors: () => segments, wantTracks: () => undefined };
  const library = new Library(() => store as any);
  library.take({
    type: "header",
    header: { type: "master", playlist: "", tracks: [track] } as any,
  });
  const matcher = new Matcher();
  const playlists = new OwnPlaylists(library, matcher, () => Promise.reject(new Error("none")));
  const helps: boolean[] = [];
  const recognition = new Recognition(library, playlists, matcher, (can) => helps.push(can));
  const digest = vi.spyOn(globalThis.crypto.subtle, "digest");
  /** Reads a new segment of two seconds. */
  const reads = async (sequence: number, name = "") => {
    const text = `#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:${sequence}\n#EXTINF:2,\n${name}${sequence}.ts\n`;
    playlists.take("main/0", rendition, { text, url: LIST });
    const uri = `https://cdn.example/${name}${sequence}.ts`;
    recognition.came(playlists.listed("main/0", uri, 0, sequence)!, new ArrayBuffer(8));
    // Hashing takes real time, so the fake clock waits for it.
    await digest.mock.results.at(-1)!.value;
    await vi.advanceTimersByTimeAsync(2_000);
  };
  return { library, recognition, helps, reads };
}

test("a viewer leaves if its segments have numbers that the tree never reaches", async () => {
  const { helps, reads } = viewer([]);
  for (let sequence = 9_000; sequence < 9_012; sequence++) await reads(sequence);
  expect(helps).toEqual([]);
  await reads(9_012);
  expect(helps).toEqual([false]);
});

test("a viewer stays for a short advertisement, leaves for a long one, and returns with the programme", async () => {
  const key = { track: 0, kind: "segment", epoch: 0n, sequence: 99n };
  const segment = { key, uri: "https://cdn.example/99.ts", length: 1 };
  const { library, recognition, helps, reads } = viewer([segment]);
  vi.spyOn(library, "isSettled").mockReturnValue(true);
  vi.spyOn(library, "object").mockReturnValue(segment as any);
  let sequence = 0;
  for (const length of [6, 6, 15]) {
    expect(helps).toEqual([]);
    recognition.object(segment.uri, 0, undefined, { sn: 0, programDateTime: null }, undefined);
    for (let count = 0; count < length; count++) await reads(sequence++, "ad");
  }
  expect(helps).toEqual([false]);
  await reads(sequence);
  expect(helps).toEqual([false, true]);
});

test("a viewer leaves if the tree has its segments only after it has read them", async () => {
  const { helps, reads } = viewer([]);
  const prove = vi.spyOn(Matcher.prototype, "prove").mockReturnValue({} as any);
  for (let sequence = 0; sequence < 19; sequence++) await reads(sequence);
  expect(helps).toEqual([]);
  await reads(19);
  expect(helps).toEqual([false]);
  prove.mockRestore();
});

test("it also leaves if only the last of these segments came in time", async () => {
  const { library, recognition, helps, reads } = viewer([]);
  const prove = vi.spyOn(Matcher.prototype, "prove").mockReturnValue({} as any);
  for (let sequence = 0; sequence < 19; sequence++) await reads(sequence);
  vi.spyOn(library, "object").mockReturnValue({ length: 8 } as any);
  recognition.object("19.ts", 0, undefined, { sn: 19, programDateTime: null }, undefined);
  expect(helps).toEqual([false]);
  prove.mockRestore();
});
