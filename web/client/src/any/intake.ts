/** Passes the page's requests for segments to the supply, from the wrappers or the service worker. */
import type { ByteRange } from "../media/object.js";
import type { MasterTrack } from "../media/statement.js";
import type { EspalierOptions } from "../options.js";
import { sendsCookies } from "../players/requests.js";
import { Supply, type Asking } from "../players/supply.js";
import type { Wanted } from "./installation.js";
import { OWN, isOfInterest, type Asked, type Reply, type Report } from "./messages.js";
import type { Screen } from "./screen.js";

/** Headers that say nothing about the viewer. */
const GENERAL = /^(range|cmcd-.*|if-.*|accept.*|user-agent|sec-.*|referer|cache-control|pragma)$/;
/** The usual endings of segments. */
const ENDINGS = [".ts", ".m4s", ".mp4", ".m4a", ".m4v", ".aac", ".cmfv", ".cmfa", ".webm"];
/** How long a request's port stays open for a report, in ms. A worker that was stopped sends none. */
const REPORT_MS = 60_000;
/** How long an unknown player may need to convert, decrypt and append a whole segment, in ms. */
const APPEND_MS = 300;

export class Intake {
  readonly supply: Supply;
  /** The player's last request for the channel. */
  private model: Asked | undefined;

  constructor(
    options: EspalierOptions,
    private readonly screen: Pick<Screen, "buffer" | "behind">,
  ) {
    this.supply = new Supply(options, (url, init) => send(url, init, this.model));
  }

  /** How requests for segments are recognized. */
  get places(): Wanted {
    const { tracks } = this.supply.proxy;
    const endings = new Set(ENDINGS);
    const folders = new Set<string>();
    for (const { uri } of tracks.all.flatMap((track) => tracks.objects(track).slice(-1))) {
      const ending = /\.\w+$/.exec(new URL(uri).pathname)?.[0];
      if (ending === undefined) folders.add(new URL(".", uri).href);
      else endings.add(ending);
    }
    return { endings: [...endings], folders: [...folders] };
  }

  /** Notes a request of the page. Returns how to ask for it, if it may be for the channel. */
  take(url: string): ((asked: Asked, port: MessagePort) => void) | undefined {
    if (!isOfInterest(this.places, url)) return undefined;
    const track = this.supply.requested({ url }, undefined, this.screen.behind);
    return track || this.supply.proxy.awaits(track) ? this.answer.bind(this, track) : undefined;
  }

  private readonly deadline = (): number =>
    Math.max(0, this.screen.buffer - (this.supply.proxy.tracks.hasParts ? 0 : APPEND_MS));

  private answer(track: MasterTrack | undefined, asked: Asked, port: MessagePort): void {
    const { url, headers, credentials } = asked;
    if (track) this.model = asked;
    const request: Asking = {
      url,
      range: rangeOf(new Headers(headers).get("Range")),
      hasCredentials:
        sendsCookies(url, credentials) || headers.some(([name]) => !GENERAL.test(name)),
      missesStart: true,
      deadline: this.deadline,
      send: (init: RequestInit) => send(url, init, asked),
    };
    const pass = (reply: Reply): void => {
      port.postMessage(reply, reply.type === "bytes" ? [reply.body] : []);
    };
    const pending = this.supply.deliver(track, request, pass);
    const close = (): void => {
      clearTimeout(timer);
      pending.cancel();
      port.close();
    };
    const timer = setTimeout(close, REPORT_MS);
    port.onmessage = ({ data }: MessageEvent<Report>) => {
      close();
      if (data.type === "read") pending.fetched(data.body, data.ms, data.isRedirected ?? false);
    };
  }
}

/** Sends a request with the headers and cookies of the player's one, if that went to the same host. */
function send(url: string, init: RequestInit, model: Asked | undefined): Promise<Response> {
  if (!model || new URL(model.url).origin !== new URL(url).origin) return fetch(url + OWN, init);
  const headers = new Headers(init.headers);
  for (const [name, value] of model.headers) if (!GENERAL.test(name)) headers.set(name, value);
  return fetch(url + OWN, { ...init, headers, credentials: model.credentials });
}

/** Parses a `Range` header. One that has no end, or several ranges, matches no object. */
function rangeOf(header: string | null): ByteRange | undefined {
  if (header === null) return undefined;
  const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(header) ?? [];
  return { offset: Number(first), length: Number(last) - Number(first) + 1 };
}
