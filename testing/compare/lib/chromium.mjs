// Starts Chromium for viewers.
import { fileURLToPath } from "node:url";
import puppeteer from "puppeteer-core";

const CHROMIUM = process.env.CHROMIUM ?? "/usr/bin/chromium";
const HEADLESS_SHELL = process.env.HEADLESS_SHELL ?? "/usr/bin/chromium-headless-shell";
const AT_HOME = fileURLToPath(new URL("chromium-at-home.sh", import.meta.url));
const ARGUMENTS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-dev-shm-usage",
  "--autoplay-policy=no-user-gesture-required",
  "--mute-audio",
  // Every viewer runs as if its page were visible.
  "--disable-background-timer-throttling",
  "--disable-renderer-backgrounding",
  "--disable-backgrounding-occluded-windows",
  // For WebRTC on one machine, use loopback as an interface, and real addresses without mDNS.
  "--allow-loopback-in-peer-connection",
  "--disable-features=WebRtcHideLocalIpsWithMdns,Translate,MediaRouter,OptimizationHints",
];

/** Returns the program for a stream. The full browser's windows cost more than a light stream. */
export const browserFor = ({ isLight }) => (isLight ? HEADLESS_SHELL : CHROMIUM);

/** Real pages are served over TLS, so the origin's pages have to be secure contexts too. */
function secureContextFor({ stream, uri, host }) {
  if (stream.isLight) return `--host-resolver-rules=MAP localhost ${host}`;
  return `--unsafely-treat-insecure-origin-as-secure=${uri}`;
}

/** Starts a browser for an origin's pages. In a `home`, it may have a `quota` of CPU time. */
export function launch(origin, { home, quota } = {}) {
  const program = browserFor(origin.stream);
  const atHome = home && { CHROMIUM: program, HOME_PID: home.pid, QUOTA_MEMBERS: quota?.members };
  return puppeteer.launch({
    executablePath: home ? AT_HOME : program,
    env: { ...process.env, ...atHome },
    args: [...ARGUMENTS, secureContextFor(origin)],
    pipe: true,
    defaultViewport: { width: 340, height: 200 },
    // Otherwise the browser records each request and its body, which would be measured too.
    networkEnabled: false,
  });
}
