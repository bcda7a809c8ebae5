/** Tests the deadlines that the script gives to a player's requests. */
import { expect, test, vi } from "vitest";
import { Intake } from "../src/any/intake.js";

test.each([
  ["leaves a player the time to append a segment", false, 2_000, 1_700],
  ["is not in the past", false, 100, 0],
  ["is the end of the buffer for parts", true, 1_000, 1_000],
])("the deadline %s", (_, hasParts, buffer, deadline) => {
  vi.useFakeTimers();
  const intake = new Intake({ endpoints: [], channel: "news" }, { buffer, behind: 0 });
  const { supply } = intake;
  vi.spyOn(supply.proxy.tracks, "hasParts", "get").mockReturnValue(hasParts);
  vi.spyOn(supply, "requested").mockReturnValue({ kind: "variant", index: 0 } as any);
  const deliver = vi.spyOn(supply, "deliver").mockReturnValue({} as any);
  const url = "https://cdn.example/live/1.m4s";
  intake.take(url)!({ type: "asked", url, headers: [], credentials: "omit" }, {} as any);
  expect(deliver.mock.lastCall![1].deadline()).toBe(deadline);
});
