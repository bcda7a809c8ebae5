/** The shell of the {@link ProxyEngine}. It has the clock, the requests and the viewer, and makes no decisions. */
import type { Reply } from "../any/messages.js";
import type { MasterTrack } from "../media/statement.js";
import { harmless, type EspalierOptions } from "../options.js";
import { Viewer } from "../viewer.js";
import type { Command, PlayerRequest } from "./context.js";
import { AdmissionClient } from "./admission_client.js";
import type { Progress } from "./downlink.js";
import { totalsOf } from "./figures.js";
import type { Requested } from "./matcher.js";
import { equalTo } from "./objects.js";
import { ProxyEngine, type Event, type OfKind } from "./proxy_engine.js";
import type { Rendition } from "./reception.js";
import { readExamples, readSamples, sendRest, type Sendable } from "./requests.js";

/** A request that was passed to {@link Supply.deliver}. */
export interface Pending {
  readonly cancel: () => void;
  /** See {@link ProxyEngine.abandons}. */
  readonly abandons: (progress: Progress) => number | undefined;
  /** Shows the CDN's response, whose body took `ms`. The bytes are read before this returns. */
  readonly fetched: (body: ArrayBuffer, ms: number, isRedirected: boolean) => void;
}

/** A request, as a front end passes it. */
export interface Asking extends PlayerRequest, Sendable {
  /** Returns the time until the player needs the response. */
  readonly deadline: () => number;
}

/** A request that the engine knows of. */
interface Open extends Asking {
  readonly reply: (reply: Reply) => void;
  readonly stop: AbortController;
}

export class Supply {
  /** Keeps Vue from wrapping this in a proxy, also where it is reached through hls.js. */
  readonly [Symbol.toStringTag] = "Supply";
  readonly viewer: Viewer;
  readonly admission: AdmissionClient;
  readonly proxy: ProxyEngine;
  /** The channel's URL, once a node has named it. */
  origin: string | undefined;
  /** The bytes of the stream that came from the CDN without the relay engine. */
  plainBytes = 0;
  /** The totals up to which the bytes are attributed, and the time-shifted part of them. */
  #counted = { fromCdn: 0, fromPeers: 0 };
  readonly #shifted = { shiftedFromCdn: 0, shiftedFromPeers: 0 };
  /** The requests that are not answered yet. */
  readonly #open = new Set<Open>();
  #isDue = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    options: EspalierOptions,
    /** Sends a request to the CDN with the player's headers and cookies. */
    private readonly send: (url: string, init: RequestInit) => Promise<Response>,
  ) {
    this.viewer = new Viewer({
      ...options,
      consent: "off",
      measure: options.measure !== false,
      unread: true,
      request: this.#request,
      onPublication: (publication) => {
        if (publication.type === "chunk")
          this.proxy.handle(["published", publication], performance.now());
        else this.#handle(["published", publication]);
        options.onPublication?.(publication);
      },
      onAddressParts: (parts) => {
        this.proxy.urls.ignore(parts);
        options.onAddressParts?.(parts);
      },
      onOrigin: (uri) => {
        this.origin = uri;
        options.onOrigin?.(uri);
      },
      onJoined: () => {
        this.#handle(["joined"]);
        options.onJoined?.();
      },
    });
    this.viewer.followPlayer();
    this.admission = new AdmissionClient(this.viewer, { ...options, ...harmless(options) });
    this.proxy = new ProxyEngine(this.viewer, this.admission, 1 + Math.random());
    this.#tendSoon();
  }

  setChannel(channel: string): void {
    this.viewer.setChannel(channel);
    this.#handle(["changed"]);
  }

  /** Returns the bytes that have arrived behind live or in a recording. */
  countShifted(): { shiftedFromCdn: number; shiftedFromPeers: number } {
    const totals = totalsOf(this.viewer, this.plainBytes);
    if (this.proxy.reception.shift.isActive) {
      this.#shifted.shiftedFromCdn += totals.fromCdn - this.#counted.fromCdn;
      this.#shifted.shiftedFromPeers += totals.fromPeers - this.#counted.fromPeers;
    }
    this.#counted = totals;
    return this.#shifted;
  }

  /** See {@link ProxyEngine.requested}. */
  requested(request: Requested, rendition?: Rendition, behind = NaN): MasterTrack | undefined {
    this.countShifted();
    this.#tendSoon();
    return this.proxy.requested(request, rendition, behind, performance.now());
  }

  /**
   * Answers a request for a track, or holds it if the engine {@link ProxyEngine.awaits} that. The last reply is
   * `end` or `cdn`, and none comes before this returns.
   */
  deliver(
    track: MasterTrack | undefined,
    request: Asking,
    reply: (reply: Reply) => void,
    rendition?: Rendition,
  ): Pending {
    const open = { ...request, reply, stop: new AbortController() };
    this.#open.add(open);
    open.stop.signal.onabort = () => this.#open.delete(open);
    this.#handle(["request", open, open.deadline(), track, rendition]);
    return {
      cancel: () => {
        open.stop.abort();
        this.#handle(["abandoned", open]);
      },
      abandons: (progress) => this.proxy.abandons(open, progress),
      fetched: (body, ms, isRedirected) => {
        const { byteLength } = body;
        const { hashedFor, sharedAfter } = this.proxy.fetched(
          open,
          byteLength,
          ms,
          performance.now(),
        );
        this.count(byteLength);
        this.#tendSoon();
        if (hashedFor) this.#observe(hashedFor, request, body, isRedirected);
        if (sharedAfter === undefined) return;
        const share = this.viewer.playerLoaded.bind(this.viewer, new Uint8Array(body.slice(0)));
        setTimeout(share, sharedAfter);
      },
    };
  }

  /** Keeps the player's first responses as evidence, so that it has less to prove after joining. */
  fetchedEarly(of: OfKind, request: Requested, body: ArrayBuffer, isRedirected: boolean): void {
    if (this.proxy.isNew) this.#observe(of, request, body, isRedirected);
  }

  #observe(of: OfKind, request: Requested, body: ArrayBuffer, isRedirected: boolean): void {
    this.#handle(["hashing", request]);
    void equalTo(body).then((equals) => {
      this.#handle(["observed", of, { request, isRedirected, equals }]);
    });
  }

  /** Records a download of the player that took `ms`, of which `bodyMs` were for the body. */
  downloaded(bytes: number, ms: number, bodyMs: number, isVariant: boolean): void {
    this.count(bytes);
    if (isVariant) this.#handle(["downloaded", bytes, ms, bodyMs]);
  }

  count(bytes: number): void {
    this.plainBytes += bytes;
    this.viewer.countPlain(bytes);
  }

  #handle(event: Event): void {
    this.proxy.handle(event, performance.now());
    this.#tendSoon();
  }

  /** The relay engine may still be at work, and more events may follow. */
  #tendSoon(): void {
    if (!this.#isDue) queueMicrotask(this.#tend);
    this.#isDue = true;
  }

  readonly #tend = (): void => {
    const { proxy } = this;
    this.#isDue = false;
    const now = performance.now();
    for (const open of this.#open) proxy.handle(["buffer", open, open.deadline()], now);
    for (const command of proxy.tend(now)) this.#execute(command as Command<Open>);
    this.viewer.setFindings(proxy.has("isMarked"), proxy.has("cannotSample"), proxy.equalSegments);
    this.admission.pause = proxy.reception.pause;
    if (proxy.has("staysOut")) this.admission.obstacle = "marked_per_viewer";
    else if (this.viewer.hasSession) this.admission.obstacle = undefined;
    clearTimeout(this.#timer);
    if (proxy.timeout < Infinity)
      this.#timer = setTimeout(this.#tend, Math.ceil(proxy.timeout - performance.now()));
  };

  #execute(command: Command<Open>): void {
    const { viewer } = this;
    switch (command[0]) {
      case "reply": {
        const [, { stop, reply }, what] = command;
        if (stop.signal.aborted) break;
        if (what.type === "end" || what.type === "cdn") stop.abort();
        reply(what);
        break;
      }
      case "sample":
        void readSamples(command[1], command[2], command[1].stop.signal).then((samples) => {
          for (const { length } of samples ?? []) this.count(length);
          this.#handle(["sampled", command[1], samples]);
        });
        break;
      case "complete":
        void this.#complete(command[1], command[2]);
        break;
      case "want":
        if (!viewer.want(command[2], command[3])) this.#handle(["refused", command[1]]);
        break;
      case "list":
        void readExamples(command[1].uri, this.#request).then((urls) => {
          this.#handle(["listed", command[1], urls]);
        });
        break;
      case "measured":
        viewer.playerMeasured(command[1], command[2], command[3]);
        break;
      case "speed":
        this.admission.downloadBps = command[1];
        break;
      case "fetches":
        viewer.playerFetches(command[1]);
        break;
      case "seeks":
        viewer.playerSeeks(command[1]);
        break;
      case "tracks":
        viewer.wantTracks(command[1]);
        break;
      case "whole":
        viewer.takeParts(false);
    }
  }

  async #complete(open: Open, rest: Parameters<typeof sendRest>[1]): Promise<void> {
    const began = performance.now();
    const isComplete = await sendRest(open, rest, open.reply, open.stop.signal).catch(() => false);
    const ms = performance.now() - began;
    if (isComplete) this.downloaded(rest.total - rest.sent, ms, ms, true);
    this.#handle(["completed", open, isComplete]);
  }

  /** Fetches for the relay engine from the player's CDN, or else from the signer's. */
  readonly #request = async (url: string, init: RequestInit): Promise<Response> => {
    const own = this.proxy.ownUrl(url);
    const answer = await this.send(own, init);
    return this.proxy.fallsBack(url, own, answer.status) ? this.send(url, init) : answer;
  };
}
