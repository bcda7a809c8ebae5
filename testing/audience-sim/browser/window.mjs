// The globals that each page has for itself. All others are those of Node.js.
import { xmlHttpRequestOf } from "./http.mjs";
import { videoClassOf } from "./video.mjs";
import { webCryptoOf } from "./web_crypto.mjs";

const COMPUTER = "Mozilla/5.0 (X11; Linux x86_64) Chrome/156.0.0.0 Safari/537.36";
const PHONE = "Mozilla/5.0 (Linux; Android 10; K) Chrome/156.0.0.0 Mobile Safari/537.36";

globalThis.window = globalThis;
// The script then takes a page's `XMLHttpRequest` for an imitation, and wraps only `fetch`.
globalThis.XMLHttpRequestEventTarget = class {};
globalThis.isSecureContext = true;
// These are accessors in Node.js.
for (const name of ["crypto", "navigator", "performance"])
  Object.defineProperty(globalThis, name, { value: undefined, writable: true });

/** Replaces the globals of one page with those of another. */
export function switchGlobals(from, to) {
  if (from === to) return;
  // The script replaces this one.
  if (from) from.fetch = globalThis.fetch;
  Object.assign(globalThis, to);
}

/** Returns the globals of a page. `settings` are those of its first input. */
export function globalsOf(page, { url, hasCookie, isPhone, canSpare }) {
  const { loop, http } = page;
  const location = new URL("/", url);
  const events = new EventTarget();
  const openedAt = loop.now;
  const document = Object.assign(new EventTarget(), {
    baseURI: location.href,
    cookie: hasCookie ? "viewer" : "",
    hidden: false,
    videos: [],
    querySelectorAll: () => document.videos,
  });
  const Video = videoClassOf(loop, document);
  return {
    BroadcastChannel: class {
      postMessage() {}
      close() {}
    },
    HTMLMediaElement: Video,
    HTMLVideoElement: Video,
    MessageChannel: messageChannelOf(loop),
    RTCPeerConnection: page.webRtc.RTCPeerConnection,
    XMLHttpRequest: xmlHttpRequestOf(http),
    addEventListener: events.addEventListener.bind(events),
    clearInterval: loop.clear,
    clearTimeout: loop.clear,
    console: { warn: page.note, error: page.fail },
    crypto: webCryptoOf(page),
    dispatchEvent: events.dispatchEvent.bind(events),
    document,
    fetch: http.fetch,
    location,
    navigator: navigatorOf(isPhone, canSpare),
    origin: location.origin,
    performance: { now: () => loop.now - openedAt, getEntriesByType: () => [{ name: url }] },
    removeEventListener: events.removeEventListener.bind(events),
    reportError: page.fail,
    setInterval: loop.setInterval,
    setTimeout: loop.setTimeout,
  };
}

function navigatorOf(isPhone, canSpare) {
  const battery = Object.assign(new EventTarget(), { charging: !isPhone, level: 1 });
  return {
    userAgent: isPhone ? PHONE : COMPUTER,
    connection: Object.assign(new EventTarget(), { type: canSpare ? "wifi" : undefined }),
    getBattery: async () => battery,
  };
}

/** Each message is a task of its own, as in a browser. */
const messageChannelOf = (loop) =>
  class MessageChannel {
    constructor() {
      const portTo = (other) => ({
        isOpen: true,
        postMessage: (data) => {
          void loop.work("post").then(() => {
            if (this[other].isOpen) this[other].onmessage?.({ data });
          });
        },
        close() {
          this.isOpen = false;
        },
      });
      this.port1 = portTo("port2");
      this.port2 = portTo("port1");
    }
  };
