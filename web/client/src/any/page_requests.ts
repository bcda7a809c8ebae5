/**
 * Answers the page's `fetch` and `XMLHttpRequest` for the channel's segments. All other requests, and
 * those at which anything here fails, go on as they were made.
 *
 * Other libraries may wrap the same functions, before or after this one. So the wrappers are never
 * removed, and call what they have found.
 */
import { OWN, type Asked } from "./messages.js";
import { Exchange, type Network } from "./response.js";
import { counted } from "./traffic.js";
import { wrapXhr } from "./xhr.js";

type Ask = (asked: Asked, port: MessagePort) => void;
/** Returns how to ask a viewer for a URL, if it may have it. */
export type Answerer = (url: string) => Ask | undefined;

export const answerers = new Set<Answerer>();
let isWrapped = false;

function answererOf(url: string): Ask | undefined {
  const { href } = new URL(url, document.baseURI);
  return href.endsWith(OWN) ? undefined : [...answerers].map((one) => one(href)).find(Boolean);
}

function exchangeFor(
  input: RequestInfo | URL,
  init: RequestInit | undefined,
  network: Network,
): Exchange | undefined {
  try {
    const { url, method } =
      input instanceof Request ? input : { url: String(input), method: "GET" };
    const answerer = /^get$/i.test(init?.method ?? method) && answererOf(url);
    if (!answerer) return undefined;
    const request = new Request(input, init);
    if (request.signal.aborted || request.mode === "no-cors" || request.integrity) return undefined;
    return new Exchange(request, answerer, network);
  } catch {
    return undefined;
  }
}

export function wrapRequests(): void {
  if (isWrapped) return;
  isWrapped = true;
  redirectShaka();
  const found = globalThis.fetch.bind(globalThis);
  const plain: typeof fetch = async (...given) => {
    const [input] = given;
    return counted(
      "fromNetwork",
      input instanceof Request ? input.url : String(input),
      await found(...given),
    );
  };
  const wrapped: typeof fetch = (...given) => {
    const [input, init] = given;
    const exchange = exchangeFor(input, init, (signal) => plain(input, { ...init, signal }));
    return exchange
      ? exchange
          .fromTree()
          .then((tree) => (tree ? counted("fromTree", tree.url, tree) : exchange.fromCdn()))
      : plain(...given);
  };
  // A page may have frozen the function.
  Reflect.set(globalThis, "fetch", wrapped);
  wrapXhr((url, init) => exchangeFor(url, init, (signal) => plain(url, { ...init, signal })));
}

type ShakaPlugin = (
  uri: string,
  request: { streamDataCallback?: unknown },
  ...rest: unknown[]
) => unknown;

interface ShakaNet {
  readonly HttpFetchPlugin?: { parse: ShakaPlugin };
  readonly HttpXHRPlugin?: { parse: ShakaPlugin };
  readonly NetworkingEngine: {
    readonly PluginPriority: { PREFERRED: number };
    registerScheme(
      scheme: string,
      plugin: ShakaPlugin,
      priority: number,
      hasProgress: boolean,
    ): void;
  };
}

/**
 * Shaka Player keeps the `fetch` that it found when it was loaded. If that was before this script, it
 * is told to use `XMLHttpRequest`, except for segments that it plays while they arrive. A page's
 * own plugin has a higher priority, and stays.
 */
function redirectShaka(): void {
  const net = (globalThis as { shaka?: { net?: ShakaNet } }).shaka?.net;
  if (!net?.HttpFetchPlugin || !net.HttpXHRPlugin) return;
  const { HttpFetchPlugin: byFetch, HttpXHRPlugin: byXhr, NetworkingEngine: engine } = net;
  const plugin: ShakaPlugin = (uri, request, ...rest) =>
    (answerers.size > 0 && !request.streamDataCallback ? byXhr : byFetch).parse(
      uri,
      request,
      ...rest,
    );
  for (const scheme of ["http", "https"])
    engine.registerScheme(scheme, plugin, engine.PluginPriority.PREFERRED, true);
}
