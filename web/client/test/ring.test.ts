/** Tests which objects the ring keeps, and when it exceeds its limits. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Ring } from "../src/engine/ring.js";
import { initKey, segmentKey, type ObjectKey } from "../src/media/object.js";
import type { Descriptor } from "../src/media/statement.js";

const LENGTH = 50_000;
const CHUNK = new Uint8Array(LENGTH);

/** Stores an object of one chunk that arrived at the given time. */
function bring(ring: Ring, key: ObjectKey, at: number, initSequence?: bigint): void {
  const descriptor: Descriptor = {
    type: "object",
    key,
    length: LENGTH,
    chunkHashes: new Uint8Array(32),
    durationMs: 2_000,
    programDateTimeMs: undefined,
    lines: [],
    keyLines: [],
    initSequence,
    discontinuitySequence: 0n,
    uri: "",
    byteRange: undefined,
  };
  const signed = { encoded: new Uint8Array(), payload: new Uint8Array(), statement: descriptor };
  ring.insert(descriptor, signed, at);
  ring.want(key);
  ring.store(key, 0, CHUNK);
}

test("the oldest objects are dropped first, new ones only beyond twice the limit, init sections never", () => {
  const ring = new Ring(3 * LENGTH);
  bring(ring, initKey(0, 0, 1n), 0);
  for (let at = 1; at <= 5; at++) bring(ring, segmentKey(0, 0, BigInt(at)), at);
  const evicted = (keepSince: number) => ring.evict(keepSince).map(({ sequence }) => sequence);
  expect(evicted(0)).toEqual([]);
  bring(ring, segmentKey(0, 0, 6n), 6);
  expect(evicted(0)).toEqual([1n]);
  expect(evicted(4)).toEqual([2n, 3n]);
  expect(evicted(100)).toEqual([4n]);
  expect(ring.bytes).toBe(3 * LENGTH);
  expect(ring.get(initKey(0, 0, 1n))?.holdsAny).toBe(true);
});

test("the oldest objects of a track are removed, but no init section that newer ones need", () => {
  const ring = new Ring(Infinity);
  const track = 3;
  // Neighbouring tracks do not count.
  for (const other of [track - 1, track + 1]) bring(ring, segmentKey(other, 0, 1n), 0);
  for (const init of [1n, 2n, 3n]) bring(ring, initKey(track, 0, init), 0);
  for (let sequence = 1n; sequence <= 1_027n; sequence++)
    bring(ring, segmentKey(track, 0, sequence), 0, sequence < 900n ? 2n : 3n);
  const pruned = () => ring.prune(track).map(({ kind, sequence }) => `${kind} ${sequence}`);
  // Six objects are too many. The oldest six are three init sections and three segments.
  expect(pruned()).toEqual(["init 1", "segment 1", "segment 2", "segment 3"]);
  expect(pruned()).toEqual([]);
  expect(ring.prune(track - 1)).toEqual([]);
});

test("the same objects are removed as by looking at all of them", () => {
  const init = fc.bigInt(0n, 30n);
  const inits = fc.array(fc.option(init, { nil: undefined }), { minLength: 30, maxLength: 60 });
  fc.assert(
    fc.property(inits, fc.array(init), (needed, all) => {
      const ring = new Ring(Infinity);
      for (const sequence of new Set(all)) bring(ring, initKey(0, 0, sequence), 0);
      for (let sequence = 0; sequence < 1_010; sequence++)
        bring(ring, segmentKey(0, 0, BigInt(sequence)), 0, needed[sequence % needed.length]);
      const objects = ring.ofTrack(0);
      const surplus = Math.max(0, objects.length - 1_024);
      const kept = objects.slice(surplus).map(({ descriptor }) => descriptor.initSequence);
      const removed = objects
        .slice(0, surplus)
        .map(({ key }) => key)
        .filter(({ kind, sequence }) => kind !== "init" || !kept.includes(sequence));
      expect(ring.prune(0)).toEqual(removed);
    }),
    { numRuns: 30 },
  );
});
