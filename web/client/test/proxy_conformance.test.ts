/** Runs the cases that the native proxy engine runs too. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { CaseViewer } from "./proxy_case.js";

const file = new URL("../../../proto/conformance/proxy.json", import.meta.url);
const { cases } = JSON.parse(readFileSync(file, "utf8"));

test.each(Object.entries<any>(cases))("%s", (_, traits) => {
  const viewer = new CaseViewer(traits);
  for (const step of traits.steps) {
    for (let round = 0; round < (step.count ?? 1); round++)
      for (const [key, found] of Object.entries(viewer.play(step)))
        if (key in step) expect(found, `${key} in ${JSON.stringify(step)}`).toEqual(step[key]);
    expect(viewer.finding, `after ${JSON.stringify(step)}`).toBe(step.finding);
  }
});
