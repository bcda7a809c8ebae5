/**
 * Lets an `XMLHttpRequest` show a response from the tree. The page keeps the browser's own object, which
 * gets properties of its own while it shows one. The states and events are those of the XHR standard.
 */
import { listen } from "../compat/signals.js";
import { joined } from "../players/joined.js";
import { leadsElsewhere } from "../players/urls.js";
import type { Exchange } from "./response.js";
import { MANIFEST } from "./screen.js";
import { countXhr } from "./traffic.js";

const [UNSENT, HEADERS_RECEIVED, LOADING, DONE] = [0, 2, 3, 4];
type Method = "open" | "setRequestHeader" | "send" | "abort";
type Shown = Partial<Record<keyof XMLHttpRequest, unknown>>;

/** A request from its `open` to the next one. */
class Call {
  readonly headers: [string, string][] = [];
  /** Defined while the tree is asked, or answers. */
  private exchange: Exchange | undefined;
  private readonly shown: Shown = {};
  private readonly over = new AbortController();
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly xhr: XMLHttpRequest,
    readonly url: string,
  ) {}

  /** Shows the tree's response, or else lets `send` make the request. */
  async answer(exchange: Exchange, send: () => unknown): Promise<void> {
    this.exchange = exchange;
    if (this.xhr.timeout > 0)
      this.timer = setTimeout(() => {
        this.fail("timeout");
      }, this.xhr.timeout);
    const response = await exchange.fromTree().catch(() => undefined);
    if (!this.isActive()) return;
    if (response)
      return this.receive(response).catch(() => {
        this.fail("error");
      });
    this.end();
    this.observe(exchange);
    send();
  }

  /** Shows the CDN's response to the viewer when the player reads it. Afterwards, the bytes may be in its worker. */
  private observe(exchange: Exchange): void {
    const [{ xhr }, { signal }] = [this, this.over];
    let began = 0;
    listen(xhr, "readystatechange", () => (began ||= performance.now()), signal);
    const restore = (): boolean => Reflect.deleteProperty(xhr, "response");
    const get = (): unknown => {
      const body: unknown = Reflect.get(Object.getPrototypeOf(xhr) as object, "response", xhr);
      if (body instanceof ArrayBuffer && restore() && xhr.status < 300)
        exchange.report({
          type: "read",
          body: body.slice(0),
          ms: performance.now() - began,
          isRedirected: leadsElsewhere(new URL(this.url, document.baseURI).href, xhr.responseURL),
        });
      return body;
    };
    signal.addEventListener("abort", restore);
    signal.addEventListener("abort", exchange.close);
    // Video.js reads the response in a later task.
    listen(xhr, "loadend", () => setTimeout(exchange.close, 1_000), signal);
    Reflect.defineProperty(xhr, "response", { get, configurable: true });
  }

  private async receive({ status, statusText, headers, body, url }: Response): Promise<void> {
    const total = Number(headers.get("Content-Length"));
    const progress = { loaded: 0, total, lengthComputable: total > 0 };
    this.fire("loadstart");
    const getResponseHeader = (name: string): string | null => headers.get(name);
    const getAllResponseHeaders = (): string =>
      [...headers].map((pair) => `${pair.join(": ")}\r\n`).join("");
    // Each handler may abort the request.
    if (this.isActive())
      this.enter(HEADERS_RECEIVED, {
        status,
        statusText,
        responseURL: url,
        getResponseHeader,
        getAllResponseHeaders,
      });
    const [reader, chunks] = [body?.getReader(), [] as Uint8Array[]];
    for (
      let read = await reader?.read();
      read?.value && this.isActive();
      read = await reader?.read()
    ) {
      chunks.push(read.value);
      progress.loaded += read.value.length;
      this.enter(LOADING);
      if (this.isActive()) this.fire("progress", progress);
    }
    if (!this.end()) return;
    this.enter(DONE, { response: joined(chunks) });
    for (const type of ["load", "loadend"]) this.fire(type, progress);
  }

  private isActive(): boolean {
    return this.exchange !== undefined;
  }

  /** Returns the exchange, unless it had ended before. */
  private end(): Exchange | undefined {
    const { exchange } = this;
    this.exchange = undefined;
    clearTimeout(this.timer);
    return exchange;
  }

  private fail(type: "abort" | "error" | "timeout"): void {
    if (!this.isActive()) return;
    this.forget();
    this.enter(DONE);
    for (const one of [type, "loadend"]) this.fire(one);
  }

  abort(): void {
    this.fail("abort");
    if (this.shown.readyState !== DONE) return;
    this.forget();
    this.show({ readyState: UNSENT });
  }

  /** Ends the request without an event, and lets the object show its real state. */
  forget(): void {
    this.end()?.abort();
    this.over.abort();
    for (const name of Object.keys(this.shown))
      for (const object of [this.xhr, this.shown]) Reflect.deleteProperty(object, name);
  }

  private show(properties: Shown): void {
    for (const [name, value] of Object.entries(Object.assign(this.shown, properties)))
      Object.defineProperty(this.xhr, name, { value, configurable: true, writable: true });
  }

  private enter(readyState: number, more: Shown = {}): void {
    this.show({ ...more, readyState });
    this.xhr.dispatchEvent(new Event("readystatechange"));
  }

  private fire(type: string, progress?: ProgressEventInit): void {
    this.xhr.dispatchEvent(new ProgressEvent(type, progress));
  }
}

/** Wraps the methods of all requests. `begin` returns an exchange if the tree may have the response. */
export function wrapXhr(begin: (url: string, init: RequestInit) => Exchange | undefined): void {
  // Libraries replace the constructor. It then returns the browser's objects, or imitations, which are left alone.
  const prototype = Object.getPrototypeOf(new XMLHttpRequest()) as object;
  if (!(prototype instanceof XMLHttpRequestEventTarget)) return;
  const wrap = wrapMethod.bind(undefined, prototype);
  const calls = new WeakMap<XMLHttpRequest, Call>();
  wrap("open", (xhr, plain, [method, url, ...rest]) => {
    calls.get(xhr)?.forget();
    calls.delete(xhr);
    const isPlain = rest.length === 0 || (Boolean(rest[0]) && !rest[1]);
    if (/^get$/i.test(String(method)) && isPlain) calls.set(xhr, new Call(xhr, String(url)));
    return plain();
  });
  wrap("setRequestHeader", (xhr, plain, [name, value]) => {
    calls.get(xhr)?.headers.push([String(name), String(value)]);
    return plain();
  });
  wrap("send", (xhr, plain) => {
    const call = xhr.responseType === "arraybuffer" ? calls.get(xhr) : undefined;
    // A playlist is never answered, but it shows that a player starts.
    const url = calls.get(xhr)?.url ?? "";
    if (!call && MANIFEST.test(url)) begin(url, {})?.close();
    if (call) xhr.addEventListener("load", countXhr);
    const credentials = xhr.withCredentials ? "include" : "same-origin";
    const exchange = call && begin(call.url, { headers: call.headers, credentials });
    if (exchange) void call.answer(exchange, plain);
    return exchange ? undefined : plain();
  });
  wrap("abort", (xhr, plain) => {
    const call = calls.get(xhr);
    plain();
    call?.abort();
  });
}

function wrapMethod(
  prototype: object,
  name: Method,
  around: (xhr: XMLHttpRequest, plain: () => unknown, given: unknown[]) => unknown,
): void {
  const plain = Reflect.get(prototype, name) as (...given: unknown[]) => unknown;
  Reflect.set(prototype, name, function (this: XMLHttpRequest, ...given: unknown[]) {
    return around(this, () => plain.apply(this, given), given);
  });
}
