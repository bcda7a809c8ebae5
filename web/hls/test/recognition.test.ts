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

test("a viewer leaves if its segments have numbers that the tree never reaches", async () => {
  const track = { index: 0, name: "v0", kind: "variant", playsWith: [], uri: "a", bandwidthBps: 1 };
  const store = { descriptors: () => [], wantTracks: () => undefined };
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
  const reads = async (sequence: number) => {
    const text = `#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:${sequence}\n#EXTINF:2,\n${sequence}.ts\n`;
    playlists.take("main/0", rendition, { text, url: LIST });
    const uri = `https://cdn.example/${sequence}.ts`;
    recognition.came(playlists.listed("main/0", uri, 0, sequence)!, new ArrayBuffer(8));
    // Hashing takes real time, so the fake clock waits for it.
    await digest.mock.results.at(-1)!.value;
    await vi.advanceTimersByTimeAsync(2_000);
  };
  for (let sequence = 9_000; sequence < 9_080; sequence++) await reads(sequence);
  expect(helps).toEqual([]);
  for (let sequence = 9_080; sequence < 9_110; sequence++) await reads(sequence);
  expect(helps).toEqual([false]);
});
