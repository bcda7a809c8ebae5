/** Tests playlists that are short but grow, or that make regular expressions search again and again. */
import type { MasterHeader } from "@espalier/client";
import { Names } from "@espalier/client/internal";
import { expect, test } from "vitest";
import { ownPlaylist } from "../src/own_playlist.js";
import { asTheTree } from "../src/playlist.js";
import { trackOf } from "../src/renditions.js";
import { roomFor, withVariables } from "../src/variables.js";
import { withVectors } from "../src/vectors.js";

const BASE = "https://cdn.example/live.m3u8";
const SEGMENT = "#EXTINF:2,\n1.ts\n";
const MILLION = 1_000_000;

test("variables do not make a playlist far too long", () => {
  const text = `#EXT-X-DEFINE:NAME="v",VALUE="${"x".repeat(100_000)}"\n${"{$v}".repeat(25_000)}`;
  expect(withVariables(text, BASE).length).toBeLessThan(roomFor(text) + text.length);
});

test("a long key is not repeated without end", () => {
  const text = `#EXT-X-KEY:METHOD=AES-128,URI="${"k".repeat(50_000)}"\n${SEGMENT.repeat(5_000)}`;
  expect(withVectors(text).length).toBeLessThan(2 * roomFor(text));
});

// With quadratic work, each of these would take far longer than the test runner waits.
test("long runs of one character are read once", () => {
  for (const run of ["\n".repeat(MILLION), `#EXT${"a".repeat(MILLION)}:\u2028a\n`])
    expect(ownPlaylist("main/0", run + SEGMENT, BASE)?.segments).toHaveLength(1);
  expect(asTheTree(`#EXTINF:${"0".repeat(MILLION)}x`, BASE)).toBe("#EXTINF:0,");
  const playlist = `#EXT-X-MEDIA:${"A".repeat(MILLION)}`;
  const master = { playlist, tracks: [] } as unknown as MasterHeader;
  expect(trackOf({ kind: "audio", uri: BASE, attributes: {} }, master)).toBeUndefined();
  expect(new Names().areSame(`data:,${"a".repeat(MILLION)}`, BASE)).toBe(false);
});
