/** Tests how often a failing server is asked. */
import { beforeEach, expect, test, vi } from "vitest";
import { segmentKey } from "../src/media/object.js";
import { Fetcher } from "../src/shell/fetcher.js";
import { RetryLimiter } from "../src/shell/retry-limiter.js";

const asked: string[] = [];
let status: number;

beforeEach(() => {
  asked.length = 0;
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  vi.stubGlobal("location", { href: "https://page.example/" });
  vi.stubGlobal("fetch", (uri: string) => {
    asked.push(uri);
    return Promise.resolve(new Response("x", { status }));
  });
});

test("a failing server gets one request at a time, at growing intervals", async () => {
  status = 503;
  let next = 0;
  const read = () =>
    fetcher.start(next++, "https://cdn.example/1.ts", undefined, segmentKey(0, 0, 1n));
  // Each failed request is sent again at once.
  const fetcher: Fetcher = new Fetcher(
    (_, { type }) => {
      if (type === "failed") setTimeout(read, 0);
    },
    String,
    fetch,
  );
  for (let reader = 0; reader < 6; reader++) read();
  await vi.advanceTimersByTimeAsync(1);
  // These requests were sent before the first one failed.
  const first = asked.length;
  await vi.advanceTimersByTimeAsync(23_000);
  expect(first).toBeLessThanOrEqual(6);
  expect(asked.length - first).toBeGreaterThanOrEqual(2);
  expect(asked.length - first).toBeLessThanOrEqual(7);

  // After the server has recovered, no request waits.
  status = 200;
  await vi.advanceTimersByTimeAsync(8_000);
  asked.length = 0;
  for (let reader = 0; reader < 3; reader++) read();
  await vi.advanceTimersByTimeAsync(1);
  expect(asked).toHaveLength(3);
  fetcher.close();
});

test("a missing file does not delay other requests", async () => {
  status = 404;
  const fetcher = new Fetcher(() => undefined, String, fetch);
  fetcher.start(1, "https://cdn.example/1.ts", undefined, segmentKey(0, 0, 1n));
  await vi.advanceTimersByTimeAsync(1);
  fetcher.start(2, "/relative.ts", undefined, segmentKey(0, 0, 1n));
  fetcher.start(3, "https://cdn.example/2.ts", undefined, segmentKey(0, 0, 1n));
  await vi.advanceTimersByTimeAsync(1);
  expect(asked).toHaveLength(3);
});

test("an urgent request waits only briefly, and not for another one", async () => {
  const retryLimiter = new RetryLimiter();
  const { signal } = new AbortController();
  const uri = "https://cdn.example/1.ts";
  retryLimiter.now(uri)?.(false);
  let granted = 0;
  const ask = async () => {
    await retryLimiter.permit(uri, signal, true);
    granted += 1;
  };
  // Neither of these requests gets an answer.
  void ask();
  void ask();
  for (const expected of [0, 1, 2]) {
    await vi.advanceTimersByTimeAsync(expected === 0 ? 900 : 1_000);
    expect(granted).toBe(expected);
  }
});

test.each([
  ["20", 20_000],
  ["Fri, 31 Dec 2999 23:59:59 GMT", 60_000],
])("no request is sent before Retry-After: %s, not even for a part", async (header, wait) => {
  const uri = "https://cdn.example/1.ts";
  const limiter = new RetryLimiter();
  const { signal } = new AbortController();
  (await limiter.permit(uri, signal, true))(false, header);
  const allowed = vi.fn();
  void limiter.permit(uri, signal, true).then(allowed);
  await vi.advanceTimersByTimeAsync(wait - 100);
  expect(allowed).not.toHaveBeenCalled();
  await vi.advanceTimersByTimeAsync(200);
  expect(allowed).toHaveBeenCalled();
});
