import { expect, test } from "vitest";
import { Rate } from "../src/players/rate.js";

/** Receives chunks of one object, `gap` ms after each other. */
function come(
  rate: Rate,
  clock: { now: number },
  from: "cdn" | "peers",
  chunks: number,
  gap: number,
  size = 60_000,
) {
  const arrived = come.arrived;
  for (let chunk = 0; chunk < chunks; chunk++) {
    clock.now += gap;
    if (from === "cdn") arrived.bytesFromCdn += size;
    else arrived.bytesFromPeers += size;
    rate.chunk("object", { ...arrived });
  }
  rate.complete("object");
}
come.arrived = { bytesFromCdn: 0, bytesFromPeers: 0 };

const made = () => {
  const clock = { now: 1_000 };
  return { clock, rate: new Rate(() => clock.now) };
};
/** The rate in Mbit/s that hls.js would derive from a megabyte. */
const told = (rate: Rate) => 8_000 / rate.timeFor(1_000_000, 2_000, 1_900);

test("without a measurement, the player's own wait is reported", () => {
  const { rate } = made();
  expect(rate.timeFor(1_000_000, 2_000, 700)).toBe(700);
});

test("a wait that is longer than the segment is reported, whatever was measured", () => {
  const { rate } = made();
  rate.measured(1_000_000, 400);
  expect(rate.timeFor(1_000_000, 2_000, 2_200)).toBe(400);
  expect(rate.timeFor(1_000_000, 2_000, 2_500)).toBe(2_500);
});

test("an object that arrived before its request is reported at the measured rate", () => {
  const { rate, clock } = made();
  come(rate, clock, "cdn", 6, 48);
  clock.now += 60_000;
  expect(told(rate)).toBeCloseTo(10);
});

test("a peer with a slow uplink does not lower the estimate", () => {
  const { rate, clock } = made();
  come(rate, clock, "cdn", 6, 48);
  come(rate, clock, "peers", 6, 300);
  expect(told(rate)).toBeCloseTo(10);
});

test("a fast peer raises the estimate", () => {
  const { rate, clock } = made();
  come(rate, clock, "cdn", 6, 480);
  expect(told(rate)).toBeCloseTo(1);
  come(rate, clock, "peers", 6, 96);
  expect(told(rate)).toBeCloseTo(5);
});

test("a single measurement changes nothing", () => {
  const { rate, clock } = made();
  come(rate, clock, "cdn", 6, 120);
  come(rate, clock, "peers", 3, 30);
  come(rate, clock, "peers", 6, 120);
  expect(told(rate), "the page was busy").toBeCloseTo(4);
  come(rate, clock, "cdn", 2, 900);
  expect(told(rate), "the CDN was asked late").toBeCloseTo(4);
});

test("a slow CDN lowers the estimate", () => {
  const { rate, clock } = made();
  come(rate, clock, "cdn", 6, 48);
  come(rate, clock, "cdn", 4, 600);
  expect(told(rate)).toBeCloseTo(0.8);
  rate.measured(1_000_000, 4_000);
  expect(told(rate)).toBeCloseTo(2);
});

/** Receives parts of half a second, of 80 kB each, at so many Mbit/s. */
function comeInParts(
  rate: Rate,
  clock: { now: number },
  from: "cdn" | "peers",
  parts: number,
  mbps: number,
) {
  for (let part = 0; part < parts; part++) {
    come(rate, clock, from, 5, 128 / mbps, 16_000);
    clock.now += 500 - 640 / mbps;
  }
}

test("parts are too short to be measured alone, and are measured together", () => {
  const { rate, clock } = made();
  comeInParts(rate, clock, "cdn", 1, 10);
  expect(rate.timeFor(80_000, 500, 70), "one part is no measurement").toBe(70);
  comeInParts(rate, clock, "cdn", 3, 10);
  expect(told(rate)).toBeCloseTo(10);
  comeInParts(rate, clock, "cdn", 6, 2);
  expect(told(rate), "the line has become slow").toBeCloseTo(2);
  comeInParts(rate, clock, "cdn", 6, 10);
  expect(told(rate)).toBeCloseTo(10);
});

test("parts from a peer with a slow uplink do not lower the estimate either", () => {
  const { rate, clock } = made();
  comeInParts(rate, clock, "cdn", 4, 10);
  comeInParts(rate, clock, "peers", 4, 2);
  expect(told(rate)).toBeCloseTo(10);
  comeInParts(rate, clock, "peers", 6, 20);
  expect(told(rate)).toBeCloseTo(20);
  for (let part = 0; part < 8; part++) {
    comeInParts(rate, clock, "cdn", 1, 20);
    comeInParts(rate, clock, "peers", 1, 2);
  }
  expect(told(rate), "the sources take turns").toBeCloseTo(20);
});

test("small responses do not lower the estimate, unless they take long", () => {
  const { rate } = made();
  rate.measured(1_000_000, 800);
  rate.measured(20_000, 100);
  expect(told(rate)).toBeCloseTo(10);
  rate.measured(20_000, 1_000);
  expect(told(rate)).toBeCloseTo(0.16);
});

test("the CDN is measured again at growing intervals while there is a better rendition", () => {
  const { rate, clock } = made();
  rate.measured(1_000_000, 8_000);
  const probes: number[] = [];
  for (const end = clock.now + 120_000; clock.now <= end; clock.now += 1_000)
    if (rate.isWorthAProbe(2_000_000)) probes.push(clock.now);
  expect(probes).toEqual([16_000, 31_000, 61_000, 121_000]);
  expect(rate.isWorthAProbe(undefined), "there is none better").toBe(false);
  rate.measured(1_000_000, 800);
  clock.now += 1e9;
  expect(rate.isWorthAProbe(2_000_000), "the line is known to carry it").toBe(false);
});
