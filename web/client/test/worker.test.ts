/** Tests the service worker's responses with pages that help, give up or are silent. */
import { beforeEach, expect, test, vi } from "vitest";
import { respond } from "../src/any/response.js";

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
