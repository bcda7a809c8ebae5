/** Tests the service worker's responses with pages that help, give up or are silent. */
import { beforeEach, expect, test, vi } from "vitest";
import { handedBack, respond } from "../src/any/worker_response.js";

const URL_OF_SEGMENT = "https://cdn.example/1.ts";
const cdn = vi.fn(async () => new Response("abcdef"));
const bytes = (text: string, total?: number) => ({
  type: "bytes",
  body: new TextEncoder().encode(text).buffer,
  ms: 0,
  total,
});

beforeEach(() => {
  cdn.mockClear();
  vi.stubGlobal("fetch", cdn);
});

async function answered(replies: unknown[], headers = {}) {
  const page: any = {
    postMessage: (_: unknown, [port]: any[]) => replies.forEach((it) => port.postMessage(it)),
  };
  const silent = vi.fn();
  const response = await respond(new Request(URL_OF_SEGMENT, { headers }), page, silent);
  return { response, text: await response.text(), silent };
}

test("what the page sends is the response, also for a range", async () => {
  const replies = [{ type: "wait" }, bytes("abc", 3), { type: "end" }];
  const { response, text } = await answered(replies, { Range: "bytes=4-6" });
  expect([response.status, text]).toEqual([206, "abc"]);
  expect(Object.fromEntries(response.headers)).toEqual({
    "content-length": "3",
    "content-range": "bytes 4-6/*",
    "content-type": "video/mp2t",
  });
  expect(cdn).not.toHaveBeenCalled();
});

test.each([
  [[{ type: "cdn" }], false],
  [[bytes("ab"), bytes("c"), { type: "cdn" }], false],
  [[], true],
  [[bytes("ab")], true],
])("after the replies %j, the rest comes from the CDN", async (replies, isSilent) => {
  const { text, silent } = await answered(replies);
  expect([text, silent.mock.calls.length > 0]).toEqual(["abcdef", isSilent]);
});

test("an error of the CDN reaches the player as it is", async () => {
  cdn.mockResolvedValueOnce(new Response("no", { status: 404 }));
  expect((await answered([{ type: "cdn" }])).response.status).toBe(404);
});

test("the browser repeats a request that is unrelated, or that the worker may not make", async () => {
  cdn.mockRejectedValueOnce(new TypeError("refused by the worker's policy"));
  for (const isUnrelated of [undefined, true]) {
    const { response } = await answered([{ type: "cdn", isUnrelated }]);
    expect([response.status, response.headers.get("Location")]).toEqual([307, URL_OF_SEGMENT]);
    expect(handedBack.delete(URL_OF_SEGMENT)).toBe(true);
  }
  expect(cdn).toHaveBeenCalledOnce();
});

test("a player that gives up a stalled body ends the request at the CDN", async () => {
  cdn.mockResolvedValueOnce(new Response(new ReadableStream()));
  const page: any = {
    postMessage: (_: unknown, [port]: any[]) => port.postMessage({ type: "cdn" }),
  };
  await (await respond(new Request(URL_OF_SEGMENT), page, vi.fn())).body!.cancel();
  expect((cdn.mock.calls as any)[0][1].signal.aborted).toBe(true);
});

test("a response fails if the CDN would continue it from another file", async () => {
  await expect(answered([bytes("xy"), { type: "cdn" }])).rejects.toThrow("another file");
});

test.each([
  [[bytes("abc", 3), { type: "end" }], 200],
  [[{ type: "cdn" }], 200],
  [[{ type: "cdn" }], 404],
  [[{ type: "cdn", isUnrelated: true }], 200],
])("the port is closed after %j and status %i", async (replies, status) => {
  const close = vi.spyOn(globalThis.MessagePort.prototype, "close").mockClear();
  vi.stubGlobal("fetch", async () => new Response("abc", { status }));
  await answered(replies);
  expect(close).toHaveBeenCalled();
});
