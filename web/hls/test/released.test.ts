/** Everything that a release exported must stay. `released/` lists it, and is never changed. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { PACKAGES, exportsOf } from "../../exports.mjs";

test.each(Object.keys(PACKAGES))(
  "@espalier/%s still has all exports of all releases",
  { timeout: 60_000 },
  (name) => {
    // The compiler numbers the symbols that name members, and these numbers change with any type.
    const unnumbered = (one: string) => one.replace(/@\d+$/, "");
    const found = new Set(exportsOf(".", name).map(unnumbered));
    for (const release of readdirSync("released")) {
      const kept = readFileSync(`released/${release}/${name}.txt`, "utf8").trim().split("\n");
      expect(kept.length).toBeGreaterThan(30);
      expect(
        kept.filter((it) => !found.has(unnumbered(it))),
        release,
      ).toEqual([]);
    }
    expect(found.has("NoSuchExport")).toBe(false);
  },
);
