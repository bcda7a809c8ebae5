// Requests that the script answers in the page must behave like those that the browser sends to the CDN.
import { anyPlayer, fedByPeers } from "../any_player.mjs";

/** Runs in the page. Returns what an `XMLHttpRequest` shows. It is aborted at a step, and opened again. */
function byXhr([url, abortAt]) {
  const xhr = new window.XMLHttpRequest();
  const seen = [];
  const note = (step) => {
    const line = `${step} ${xhr.readyState} ${xhr.status} ${xhr.response?.byteLength} ${xhr.getResponseHeader("content-length")}`;
    // Unlike the standard, Chromium sometimes sends the last progress in the final state.
    if (!seen.includes(line) && !line.startsWith("progress 4")) seen.push(line);
    if (step === abortAt && xhr.readyState === 3) xhr.abort();
  };
  for (const type of [
    "readystatechange",
    "loadstart",
    "progress",
    "load",
    "abort",
    "error",
    "loadend",
  ])
    xhr[`on${type}`] = () => note(type);
  xhr.open("GET", url);
  xhr.responseType = "arraybuffer";
  xhr.send();
  return new Promise((resolve) =>
    xhr.addEventListener("loadend", () =>
      setTimeout(() => {
        note("afterwards");
        xhr.open("GET", url);
        note("opened");
        resolve(seen);
      }),
    ),
  );
}

/** The same for `fetch`. */
async function byFetch([url, abortAt]) {
  const stop = new window.AbortController();
  const sent = fetch(new window.Request(url), { signal: stop.signal });
  if (abortAt === "request") stop.abort();
  try {
    const response = await sent;
    if (abortAt === "body") stop.abort();
    let length = 0;
    for await (const chunk of response.body) length += chunk.length;
    return [response.status, response.url, length];
  } catch (error) {
    return [error.name];
  }
}

/** Uses `fetch` in ways that wrappers often break. */
async function byUnusualFetch([url]) {
  const { fetch: unbound } = window;
  const response = await unbound(new URL(url));
  const copy = response.clone();
  const body = await response.arrayBuffer();
  // Players transfer the bytes to their workers.
  const moved = window.structuredClone(body, { transfer: [body] });
  const again = await (await fetch(url)).arrayBuffer();
  const posted = await fetch(new window.Request(url, { method: "POST", body: "text" }));
  return [moved.byteLength, again.byteLength, copy.url, (await copy.blob()).size, posted.status];
}

/** Does what pages do in `xhrSetup` of hls.js: sets a header too early, and changes the URL. */
function byReopenedXhr([url]) {
  const xhr = new window.XMLHttpRequest();
  const seen = [];
  try {
    xhr.setRequestHeader("Content-Language", "en");
  } catch (error) {
    seen.push(error.name);
  }
  for (const one of [new URL("other.ts", url), new URL(url)]) xhr.open("GET", one, true);
  xhr.responseType = "arraybuffer";
  xhr.send();
  return new Promise((resolve) => {
    xhr.onloadend = () => resolve([...seen, xhr.responseURL, xhr.response.byteLength]);
  });
}

export default async function anyRequests(stage, say) {
  await stage.native();
  const tab = await anyPlayer(stage, "hlsjs", { consent: "receive", bare: "" });
  await fedByPeers(tab);
  const cases = [
    [byXhr],
    [byXhr, "progress"],
    [byFetch],
    [byFetch, "request"],
    [byFetch, "body"],
    [byUnusualFetch],
    [byReopenedXhr],
  ];
  const before = await tab.evaluate(() => window.espalier.totals.fromCdn);
  const url = await tab.evaluate(
    () => (window.hls.stopLoad(), window.espalier.viewer.descriptors(0).at(-1).uri),
  );
  for (const [request, abortAt] of cases) {
    // The script leaves requests with this ending alone.
    const [tree, cdn] = await Promise.all(
      [url, `${url}#espalier`].map((one) => tab.evaluate(request, [one, abortAt])),
    );
    if (String(tree) !== String(cdn))
      throw new Error(`${request.name}, ${abortAt}:\n${tree}\ninstead of\n${cdn}`);
  }
  const after = await tab.evaluate(
    () => window.espalier.viewer.hasSession && window.espalier.totals.fromCdn,
  );
  if (after !== before) throw new Error("the tree has not answered");
  say(`${cases.length} kinds of requests are the same`);
}
