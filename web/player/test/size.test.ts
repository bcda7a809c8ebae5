import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { gzipped } from "../../bundle.mjs";

const read = (name: string) => readFileSync(new URL(`../dist/${name}`, import.meta.url), "utf8");

test("beside hls.js and Espalier's client, the page loads at most 80 kB with gzip", () => {
  const assets = read("index.html").match(/assets\/[^"]+/g)!;
  const own = ["index.html", ...assets.filter((it) => !/\/(hls|espalier-client)\.js$/.test(it))];
  expect(own).toContain("assets/main.js");
  expect(own.reduce((sum, name) => sum + gzipped(read(name)), 0)).toBeLessThanOrEqual(80_000);
});

test("the script for any player has at most 95 kB with gzip", () => {
  expect(gzipped(read("assets/espalier.js"))).toBeLessThanOrEqual(95_000);
});
