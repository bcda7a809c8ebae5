/**
 * Applies the page's own hooks for requests (`xhrSetup` and `fetchSetup` of hls.js) to what the
 * relay engine reads from the CDN, so that both send the same cookies and headers.
 */
import { throwIfAborted } from "@espalier/client/internal";
import type { HlsConfig, LoaderContext } from "hls.js";

/** Like `fetch`, for media. The hooks get the context of the player's request that is most `like` it. */
export type Request = (uri: string, init: RequestInit, like?: LoaderContext) => Promise<Response>;

type Hooks = Partial<Pick<HlsConfig, "xhrSetup" | "fetchSetup" | "progressive">>;

/** Returns how to read media with these hooks, or undefined if there are none. */
export function requester({ xhrSetup, fetchSetup, progressive }: Hooks): Request | undefined {
  // hls.js itself uses `fetch` only with `progressive`, to play segments before they are complete.
  if (fetchSetup && progressive)
    return async (uri, init, like) => fetch(await fetchSetup(contextOf(uri, init, like), init));
  return xhrSetup && ((uri, init, like) => readByXhr(contextOf(uri, init, like), init, xhrSetup));
}

function contextOf(url: string, { headers }: RequestInit, like?: LoaderContext): LoaderContext {
  const [, first = 0, last = -1] = new Headers(headers).get("Range")?.split(/[=-]/) ?? [];
  const [rangeStart, rangeEnd] = [Number(first), Number(last) + 1];
  return { ...like, url, responseType: "arraybuffer", rangeStart, rangeEnd } as LoaderContext;
}

async function readByXhr(
  context: LoaderContext,
  { headers, signal }: RequestInit,
  setup: NonNullable<HlsConfig["xhrSetup"]>,
): Promise<Response> {
  const xhr = new XMLHttpRequest();
  const uri = context.url;
  const open = () => {
    xhr.open("GET", uri, true);
  };
  try {
    await setup(xhr, uri, context);
  } catch {
    // Some hooks set headers, which requires an open request. hls.js handles this in the same way.
    open();
    await setup(xhr, uri, context);
  }
  if (xhr.readyState === 0) open();
  xhr.responseType = "arraybuffer";
  new Headers(headers).forEach((value, name) => {
    xhr.setRequestHeader(name, value);
  });
  // The hook may have taken its time.
  throwIfAborted(signal);
  await new Promise<void>((resolve, reject) => {
    signal?.addEventListener("abort", () => {
      xhr.abort();
    });
    xhr.onabort =
      xhr.onerror =
      xhr.ontimeout =
        () => {
          reject(new Error("no answer"));
        };
    xhr.onload = () => {
      resolve();
    };
    xhr.send();
  });
  // This throws for a status like 204, with which an answer cannot have a body.
  const response = new Response(xhr.response as ArrayBuffer, { status: xhr.status });
  // Relative URLs in a playlist are resolved against its URL after redirects.
  return Object.defineProperty(response, "url", { value: xhr.responseURL });
}
