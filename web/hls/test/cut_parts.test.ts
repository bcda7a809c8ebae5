/** Tests the parts that are added to a playlist of whole segments. */
import { expect, test } from "vitest";
import { withParts } from "../src/cut_parts.js";

const BASE = "https://cdn.example/";
const PLAYLIST = "#EXTM3U\r\n#EXT-X-MEDIA-SEQUENCE:7\r\n#EXTINF:1,\r\n7.m4s\r\n";
const object = (kind: string, name: number, more = {}): any => ({
  key: { kind, part: 0 },
  uri: `${BASE}${name}.m4s`,
  lines: ["#EXT-X-PART:DURATION=1"],
  byteRange: { offset: 0, length: 5 },
  length: 0,
  durationMs: 1_000,
  ...more,
});
const SIGNED = [7, 8].flatMap((name) => [object("part", name), object("segment", name)]);
const part = (name: number) => `#EXT-X-PART:DURATION=1,URI="${BASE}${name}.m4s",BYTERANGE="5@0"\n`;

test("parts precede their segments, and continue a playlist from a cache", () => {
  const cut = withParts(PLAYLIST, BASE, [...SIGNED, object("part", 9)]);
  expect(cut?.next).toEqual([9, 1]);
  expect(cut?.text.split("SEQUENCE:7\r\n")[1]).toBe(
    `${part(7)}#EXTINF:1,\r\n7.m4s\n${part(8)}#EXTINF:1,\n${BASE}8.m4s\n${part(9)}# Parts added by Espalier\n`,
  );
});

test("nothing is added across a discontinuity, after an ad, or after the end", () => {
  const later = object("part", 9, { discontinuitySequence: 1n });
  expect(withParts(PLAYLIST, BASE, [...SIGNED, later])?.next).toEqual([9, 0]);
  for (const end of ["#EXTINF:1,\nad.m4s", "#EXT-X-ENDLIST", part(8)])
    expect(withParts(PLAYLIST + end, BASE, SIGNED)).toBeUndefined();
});
