/** The player page: login, consent, the stream, and what the tree does for the viewer. */
import { ConnectError } from "@connectrpc/connect";
import type { Consent, EspalierOptions } from "@espalier/client";
import Hls from "hls.js";
import { Api } from "./api.js";
import { Panel } from "./panel.js";
import type { Node } from "./place.js";
import { librariesFor, withHlsJs, withOther } from "./playback.js";

const KEPT_TOKEN = "espalier-watch-token";
const KEPT_CONSENT = "espalier-consent";
const KEPT_LIBRARY = "espalier-library";
const get = (id: string) => document.getElementById(id) as HTMLElement;
const channel = decodeURIComponent(location.pathname.split("/").pop() ?? "");
const fragment = new URLSearchParams(location.hash.slice(1));
/** The page is loaded again for another player, and must still know the stream's URL then. */
const KEPT_SOURCE = `espalier-source-${channel}`;

/** A viewer token is a JWT, which has three parts. An API token is not. */
const isViewerToken = (token: string) => token.split(".").length === 3;

async function watch(shown: string): Promise<void> {
  const api = isViewerToken(shown) ? undefined : new Api(location.origin, shown, channel);
  let source: string | undefined;
  try {
    source = await api?.source();
  } catch (error) {
    get("login").hidden = false;
    get("login-problem").textContent = ConnectError.from(error).rawMessage;
    return;
  }
  sessionStorage.setItem(KEPT_TOKEN, shown);
  get("login").hidden = true;
  get("app").hidden = false;
  get("channel").textContent = channel;
  document.title = `${channel} · Espalier`;
  play(
    api,
    shown,
    source ?? fragment.get("source") ?? sessionStorage.getItem(KEPT_SOURCE) ?? undefined,
  );
}

/**
 * Plays without hls.js, which needs Media Source Extensions, as does the tree. Some
 * browsers play HLS natively.
 */
function playNatively(video: HTMLVideoElement, source: string | undefined): void {
  get("consent").hidden = true;
  const can = video.canPlayType("application/vnd.apple.mpegurl") !== "";
  if (can && source !== undefined) video.src = source;
  get("state").textContent = !can
    ? "this browser cannot play live streams: it has no Media Source Extensions"
    : source === undefined
      ? "this link does not contain the stream's URL"
      : "alone, from the CDN: this browser cannot share what it plays";
}

function play(api: Api | undefined, shown: string, known: string | undefined): void {
  const video = get("video") as HTMLVideoElement;
  if (!Hls.isSupported()) {
    playNatively(video, known);
    return;
  }
  const panel = new Panel(video);
  let nodes: readonly Node[] = [];
  let source = known;
  // The viewer's address is not disclosed before the viewer agrees.
  const kept = keptConsent() ?? "off";
  const menu = get("library") as HTMLSelectElement;
  const reload = (): void => {
    sessionStorage.setItem(KEPT_LIBRARY, menu.value);
    if (source !== undefined) sessionStorage.setItem(KEPT_SOURCE, source);
    location.reload();
  };
  /** Offers the players that can play the stream, and returns the chosen one or else the first. */
  const offer = (): string => {
    const able = librariesFor(source);
    for (const option of menu.options) option.disabled = !able.includes(option.value);
    const chosen = sessionStorage.getItem(KEPT_LIBRARY);
    return (menu.value = able.find((name) => name === chosen) ?? able[0]);
  };
  const library = offer();
  menu.onchange = reload;
  const options: EspalierOptions = {
    endpoints: [location.origin],
    channel,
    token: () => api?.viewerToken() ?? shown,
    consent: kept,
    onSession: (problem) => {
      panel.know({ problem });
    },
    onJoined: () => {
      panel.know({ isInTree: true });
    },
    onLeft: () => {
      panel.know({ isInTree: false, problem: undefined });
    },
    onOrigin: (uri) => {
      source ??= uri;
      panel.know({ hasSource: true });
      if (offer() === library) playback.load(source);
      else reload();
    },
  };
  const playback =
    library === "hlsjs" ? withHlsJs(video, options) : withOther(library, video, options);
  if (source !== undefined) playback.load(source);
  for (const choice of document.querySelectorAll<HTMLInputElement>("[name=consent]")) {
    choice.checked = choice.value === keptConsent();
    choice.onchange = () => {
      const consent = choice.value as Consent;
      localStorage.setItem(KEPT_CONSENT, consent);
      panel.know({ consent, problem: undefined });
      playback.player.setConsent(consent);
    };
  }
  panel.know({ consent: kept, hasSource: source !== undefined });
  void api?.watch((now) => (nodes = now));
  setInterval(() => {
    panel.show(playback, nodes);
  }, 500);
}

function keptConsent(): Consent | undefined {
  const kept = localStorage.getItem(KEPT_CONSENT);
  return kept === "off" || kept === "receive" || kept === "share" ? kept : undefined;
}

get("login").onsubmit = (event) => {
  event.preventDefault();
  void watch((get("token") as HTMLInputElement).value.trim());
};

// A link may have the token in its fragment, which browsers never send. The token is
// removed from the address bar.
const brought = fragment.get("token");
if (brought !== null) history.replaceState(null, "", location.pathname);
const token = brought ?? sessionStorage.getItem(KEPT_TOKEN);
if (token) void watch(token);
else get("login").hidden = false;
