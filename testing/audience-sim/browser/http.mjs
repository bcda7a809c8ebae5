// `fetch` and `XMLHttpRequest`. The simulator has the servers, the cookies and the redirects.

export class Http {
  /** URLs that the simulator's player has loaded, and whose requests only the page's wrappers must see. */
  loaded = new Set();
  #requests = new Map();
  #lastRequest = 0;
  #emit;

  constructor(emit) {
    this.#emit = emit;
  }

  /**
   * Sends a request, and passes its `head`, the pieces of its `body` and its `end` to the listener. Returns how
   * to cancel it.
   */
  request({ url, headers, body, isStreamed }, listener) {
    const request = ++this.#lastRequest;
    this.#requests.set(request, listener);
    this.#emit({ type: "request", request, url, headers: [...headers], isStreamed }, body);
    return () => {
      if (this.#requests.delete(request)) this.#emit({ type: "cancel", request });
    };
  }

  /** Takes the next part of a response. Any of the three may be missing. */
  answer({ request, head, isLast }, bytes) {
    const listener = this.#requests.get(request);
    if (!listener) return;
    if (isLast) this.#requests.delete(request);
    if (head) listener.head(head);
    if (bytes.length > 0) listener.body(bytes);
    if (isLast) listener.end();
  }

  fetch = (input, { headers, body, signal } = {}) => {
    const url = String(input).split("#")[0];
    if (this.loaded.delete(url)) return Promise.resolve(new Response());
    const { promise, resolve, reject } = Promise.withResolvers();
    if (signal?.aborted) return Promise.reject(signal.reason);
    let stream;
    const abort = () => {
      cancel();
      reject(signal.reason);
      stream?.error(signal.reason);
    };
    const cancel = this.request(
      { url, headers: new Headers(headers), body, isStreamed: true },
      {
        head: (head) => {
          const start = (controller) => (stream = controller);
          resolve(responseOf(url, head, new ReadableStream({ start, cancel })));
        },
        body: (bytes) => stream.enqueue(bytes),
        end: () => {
          signal?.removeEventListener("abort", abort);
          stream.close();
        },
      },
    );
    signal?.addEventListener("abort", abort);
    return promise;
  };
}

function responseOf(asked, { status, url, headers }, body) {
  return Object.defineProperties(new Response(body, { status, headers }), {
    url: { value: url },
    redirected: { value: url !== asked },
  });
}

/** Returns a page's class. It has what the adapter and the stand-in for hls.js use. */
export const xmlHttpRequestOf = (http) =>
  class XMLHttpRequest {
    readyState = 0;
    #headers = new Headers();
    #url;
    #cancel;

    open(_, url) {
      this.#url = url;
      this.readyState = 1;
    }

    setRequestHeader(name, value) {
      this.#headers.append(name, value);
    }

    send() {
      this.response = new ArrayBuffer(0);
      this.#cancel = http.request(
        { url: this.#url, headers: this.#headers, isStreamed: false },
        {
          head: ({ status, url }) => {
            Object.assign(this, { status, responseURL: url, readyState: 2 });
            this.onreadystatechange?.();
          },
          body: (bytes) => (this.response = bytes.buffer),
          end: () => {
            this.readyState = 4;
            this.onload?.();
          },
        },
      );
    }

    abort() {
      if (!this.#cancel || this.readyState === 4) return;
      this.#cancel();
      this.onabort?.();
    }
  };
