/** Tests requests to a CDN that refuses them. */
import { beforeEach, expect, test, vi } from "vitest";
import type { FetchUpdate } from "../src/engine/types.js";
import { segmentKey } from "../src/media/object.js";
import type { MasterTrack } from "../src/media/statement.js";
import { Fetcher } from "../src/shell/fetcher.js";

beforeEach(() => {
  vi.stubGlobal("location", new URL("https://page.example"));
});

test("the body of a refused request is not left open", async () => {
  const cancel = vi.fn();
  const updates: FetchUpdate[] = [];
  const fetcher = new Fetcher(
    (_, update) => updates.push(update),
    (uri) => uri,
    () => Promise.resolve(new Response(new ReadableStream({ cancel }), { status: 404 })),
  );
  fetcher.start(1, "https://cdn.example/1.ts", undefined, segmentKey(0, 0, 1n));
  await vi.waitUntil(() => updates.length === 2);
  expect(updates).toEqual([{ type: "sent" }, { type: "failed", reason: "status 404" }]);
  expect(cancel).toHaveBeenCalledOnce();
});

test("a request that fails goes to the next CDN, and returns to the first one later", async () => {
  const [asked, ended]: [string[], string[]] = [[], []];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  const fetcher = new Fetcher(
    (_, { type }) => ["end", "failed"].includes(type) && ended.push(type),
    (uri) => uri,
    (uri) => {
      const fails = asked.push(uri) === 1;
      return fails ? Promise.reject(new TypeError("no route")) : Promise.resolve(new Response("x"));
    },
  );
  const backupUris = ["https://b.example/hi/v.m3u8?t=2"];
  const track = { index: 0, uri: "https://a.example/x/hi/v.m3u8?t=1", backupUris };
  fetcher.tracks = [track as unknown as MasterTrack];
  for (const [id, now] of [0, 10_000, 40_000].entries()) {
    clock.mockReturnValue(now);
    fetcher.start(id, `https://a.example/x/${id}.ts?t=1`, undefined, segmentKey(0, 0, 1n));
    await vi.waitUntil(() => ended.length > id);
  }
  clock.mockRestore();
  expect(ended).toEqual(["end", "end", "end"]);
  expect(asked).toEqual([
    "https://a.example/x/0.ts?t=1",
    "https://b.example/0.ts?t=2",
    "https://b.example/1.ts?t=2",
    "https://a.example/x/2.ts?t=1",
  ]);
});
