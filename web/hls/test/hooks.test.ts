/** Tests the page's hooks on what the relay engine reads from the CDN. */
import { beforeEach, expect, test, vi } from "vitest";
import { requester } from "../src/hooks.js";

const URI = "https://cdn.example/1.ts";

/** The part of XMLHttpRequest that is used. Headers need an open request. */
class Xhr {
  static last: Xhr;
  readyState = 0;
  status = 0;
  response = new ArrayBuffer(0);
  withCredentials = false;
  readonly headers: Record<string, string> = {};
  onload = () => undefined;
  onabort = () => undefined;
  constructor() {
    Xhr.last = this;
  }
  open() {
    this.readyState = 1;
  }
  setRequestHeader(name: string, value: string) {
    if (this.readyState !== 1) throw new Error("it is not open");
    this.headers[name] = value;
  }
  abort() {
    this.onabort();
  }
  send() {
    if (this.headers["x-session"] !== "7") return;
    Object.assign(this, { status: 206, response: new Uint8Array([1, 2]).buffer });
    this.onload();
  }
}

beforeEach(() => {
  vi.stubGlobal("XMLHttpRequest", Xhr);
});

test("requests have the headers and cookies of the page's hook", async () => {
  const read = requester({
    xhrSetup: (xhr) => {
      xhr.withCredentials = true;
      xhr.setRequestHeader("x-session", "7");
    },
  });
  const answer = await read!(URI, { headers: { Range: "bytes=0-1" } });
  expect([answer.status, (await answer.arrayBuffer()).byteLength]).toEqual([206, 2]);
  expect(Xhr.last.headers).toEqual({ "x-session": "7", range: "bytes=0-1" });
  expect(Xhr.last.withCredentials).toBe(true);
});

test("a hook that is only for fragments gets the player's context, with our URL and range", async () => {
  const seen: unknown[] = [];
  const read = requester({
    xhrSetup: (xhr, _, context: any) => {
      seen.push(context);
      if (context.frag) xhr.setRequestHeader("x-session", "7");
    },
  });
  const like: any = { url: "https://cdn.example/0.ts", type: "media-fragment", frag: { sn: 0 } };
  const answer = await read!(URI, { headers: { Range: "bytes=100-101" } }, like);
  expect(answer.status).toBe(206);
  expect(seen.at(-1)).toMatchObject({ ...like, url: URI, rangeStart: 100, rangeEnd: 102 });
});

test("an aborted request ends", async () => {
  const abort = new AbortController();
  const read = requester({ xhrSetup: () => undefined });
  const answer = read!(URI, { signal: abort.signal });
  await Promise.resolve();
  await Promise.resolve();
  abort.abort();
  await expect(answer).rejects.toThrow("no answer");
});

test("`fetchSetup` is used if hls.js uses fetch", async () => {
  const asked: unknown[] = [];
  vi.stubGlobal("fetch", (request: unknown) => {
    asked.push(request);
    return Promise.resolve(new Response());
  });
  const fetchSetup = (context: { url: string }, init: unknown) => ({ ...context, init }) as any;
  expect(requester({ fetchSetup })).toBeUndefined();
  await requester({ fetchSetup, progressive: true })!(URI, { method: "GET" });
  expect(asked).toMatchObject([{ url: URI, responseType: "arraybuffer", init: { method: "GET" } }]);
  expect(requester({})).toBeUndefined();
});

test("a request that is aborted while the hook works is not sent", async () => {
  const abort = new AbortController();
  const send = vi.spyOn(Xhr.prototype, "send");
  const read = requester({
    xhrSetup: () => {
      abort.abort();
      return Promise.resolve();
    },
  });
  await expect(read!(URI, { signal: abort.signal })).rejects.toThrow();
  expect(send).not.toHaveBeenCalled();
});

test("an answer that cannot have a body is an error", async () => {
  vi.spyOn(Xhr.prototype, "send").mockImplementation(function (this: Xhr) {
    this.status = 204;
    this.onload();
  });
  await expect(requester({ xhrSetup: () => undefined })!(URI, {})).rejects.toThrow();
});
