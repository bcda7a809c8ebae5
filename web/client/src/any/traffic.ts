/** Counts the media that the page's players request, in the same way inside the tree and outside it. */
import { timeout } from "../compat/signals.js";
import { OWN } from "./messages.js";

const MEDIA_TYPE = /^(video|audio)\/(?!.*(mpegurl|dash))|^application\/mp4/i;
export const MEDIA_NAME = /^[^?#]*\.(ts|m4[sav]|mp4|cmf[av]|aac|webm)($|[?#])/i;

const isMedia = (url: string, type: string | null): boolean =>
  !url.endsWith(OWN) && (MEDIA_TYPE.test(type ?? "") || MEDIA_NAME.test(url));

/** Bytes since the script has started. */
export const traffic = { fromNetwork: 0, fromTree: 0 };

/** Counts the body of a response, and returns the response. */
export function counted(source: keyof typeof traffic, url: string, response: Response): Response {
  // Other wrappers may return imitations.
  if (!(response instanceof Response) || !response.ok) return response;
  if (!isMedia(url, response.headers.get("Content-Type"))) return response;
  const length = Number(response.headers.get("Content-Length"));
  if (length > 0) traffic[source] += length;
  // A copy would keep an endless body open after the player has cancelled it.
  else if (MEDIA_NAME.test(url) && !response.bodyUsed)
    countCopy(source, response).catch(() => undefined);
  return response;
}

async function countCopy(source: keyof typeof traffic, response: Response): Promise<void> {
  const write = (bytes: Uint8Array): void => {
    traffic[source] += bytes.length;
  };
  await response.clone().body?.pipeTo(new WritableStream({ write }), { signal: timeout(30_000) });
}

/** Listens to `load`. The events of a response from the tree are not the browser's. */
export function countXhr(this: XMLHttpRequest, { loaded, isTrusted }: ProgressEvent): void {
  if (this.status < 300 && isMedia(this.responseURL, this.getResponseHeader("Content-Type")))
    traffic[isTrusted ? "fromNetwork" : "fromTree"] += loaded;
}
