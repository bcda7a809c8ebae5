/**
 * `@espalier/hls.js` lets hls.js play from the tree of viewers.
 *
 * Playlists and fragments keep their URLs at the origin. Data that the tree has is read from the
 * tree. hls.js's own loader reads everything else from the CDN, and everything while there is no
 * session.
 */
import {
  Espalier,
  agreed,
  keyText,
  type Consent,
  type EspalierOptions,
  type Publication,
} from "@espalier/client";
import {
  Meter,
  Rate,
  placeOf,
  totalsOf,
  type PlayerState,
  type PlayerStatistics,
  type Totals,
} from "@espalier/client/internal";
import type Hls from "hls.js";
import type { HlsConfig } from "hls.js";
import { entrance, type Plain } from "./entrance.js";
import { requester, type Request } from "./hooks.js";
import { stayNear } from "./latency.js";
import { Library } from "./library.js";
import { loaders } from "./loaders.js";
import { Matcher } from "./matcher.js";
import { numbersByKind } from "./numbers.js";
import { watchOutsiders } from "./outsiders.js";
import { OwnPlaylists, type Answer } from "./own_playlists.js";
import { Presence, classOf } from "./presence.js";
import { Recognition } from "./recognition.js";

export type { Consent, EspalierOptions, LinkChange, SourceChange } from "@espalier/client";
export type { PlayerStatistics, Totals };

export interface PlayerOptions extends EspalierOptions {
  /** The share of viewers, 0 to 1, that use the tree at all: 0 is the kill switch. By default 1. */
  readonly rollout?: number;
}

/**
 * How long a page that knows only the channel may take to load a stream, in ms, before it is told
 * the URL and afterwards.
 */
const ASKING_MS = { before: 5_000, after: 15_000 };

/** A viewer, and the configuration that makes hls.js play from it. */
export class EspalierPlayer {
  /** The viewer in the tree. Undefined if `rollout` excludes this browser. */
  readonly viewer: Espalier | undefined;
  private readonly library: Library;
  private readonly playlists: OwnPlaylists;
  private readonly recognition: Recognition;
  private readonly rate = new Rate();
  private request: Request;
  private plainBytes = 0;
  /** Those of them that belong to the channel. */
  private channelBytes = 0;
  private readonly meter: Meter | undefined;
  /** What the player knew when it last showed the channel. */
  private played = { height: 0, bitrate: 0, download: 0, latencyMs: 0 };
  private consent: Consent;
  /** What the viewer was told last. It is `off` while no player needs the tree. */
  private current: Consent = "off";
  private isDestroyed = false;
  /** The players that hls.js has made with our settings, and that still exist. */
  private readonly players = new Map<Hls, Presence>();
  /** Whether the tree has what the players read, as far as is known. */
  private helps = true;
  /** The channel's URL, once a node has told it. */
  private origin: string | undefined;
  private explained = "";
  /** Whether the page waits for the channel's URL, which only a session tells. */
  private asks = false;
  private asking: ReturnType<typeof setTimeout> | undefined;
  private unwatch: (() => void) | undefined;

  constructor(private readonly options: PlayerOptions) {
    this.consent = agreed(options.consent);
    this.request = options.request ?? ((uri, init) => fetch(uri, init));
    this.library = new Library(() => this.viewer);
    const matcher = new Matcher();
    this.playlists = new OwnPlaylists(this.library, matcher, (uri) => this.readPlaylist(uri));
    this.recognition = new Recognition(this.library, this.playlists, matcher, (helps) => {
      this.helps = helps;
      if (!helps) this.explainMismatch();
      this.decide(
        this.recognition.isTooLate
          ? "the tree has its segments too late"
          : "the tree has nothing that this player reads",
      );
    });
    // A rollout that is not a number includes nobody.
    const isMember = Math.random() < (options.rollout === undefined ? 1 : options.rollout);
    if (!isMember && options.measure === false) return;
    const viewer = new Espalier({
      latencyMs: () => ([...this.players.keys()].at(-1)?.latency ?? 0) * 1_000,
      ...options,
      // Join the tree later: the first picture needs the network and the processor.
      consent: "off",
      measure: options.measure !== false,
      unread: true,
      request: (uri, init) => this.request(uri, init),
      resolve: async (uri, object) =>
        this.resolve(object ? await this.playlists.addressOf(uri, object) : uri),
      onPublication: (publication) => {
        this.take(publication);
        options.onPublication?.(publication);
      },
      onAddressParts: (parts) => {
        matcher.names.cut(parts);
        options.onAddressParts?.(parts);
      },
      onOrigin: (uri) => {
        this.library.origin = this.origin = uri;
        this.ask(false, ASKING_MS.after);
        options.onOrigin?.(uri);
      },
    });
    if (options.measure !== false) this.meter = new Meter(options, viewer, "hls.js", this.state);
    if (!isMember) {
      // The viewer only lends its id to the measurements.
      viewer.close();
      return;
    }
    this.viewer = viewer;
    if (options.onOrigin) this.ask(true, ASKING_MS.before);
    this.unwatch = watchOutsiders(() => this.players.size === 0 && this.consent !== "off");
  }

  /** The newest player that shows the channel, and its element. */
  private get showing(): [Hls, Presence] | undefined {
    const shows = ({ source, isOurs, media }: Presence) => source && isOurs && media;
    return [...this.players].filter(([, presence]) => shows(presence)).at(-1);
  }

  private readonly state = (): PlayerState => {
    const [hls] = this.showing ?? [];
    const level = hls?.levels[hls.currentLevel];
    if (hls && level)
      this.played = {
        height: level.height || ((hls.media as HTMLVideoElement | null)?.videoHeight ?? 0),
        bitrate: level.averageBitrate,
        download: hls.bandwidthEstimate,
        latencyMs: hls.latency * 1_000,
      };
    const totals = totalsOf(this.viewer, this.channelBytes);
    return { ...totals, ...this.played, consent: this.consent, estimated: false };
  };

  private explainMismatch(): void {
    const { channel } = this.options;
    const sources = [...this.players.values()].map(({ source }) => source);
    const text = this.recognition.isTooLate
      ? "Espalier leaves the tree, because hls.js needs its segments before the tree has them."
      : `Espalier leaves the tree, because it has nothing that hls.js reads. hls.js plays ` +
        `${sources.join(", ")}, and the channel "${channel}" is ${this.origin ?? "unknown"}.`;
    if (text !== this.explained) console.warn(text);
    this.explained = text;
  }

  /** Begins or ends a session that only asks for the channel's URL, after some time. */
  private ask(asks: boolean, after: number): void {
    clearTimeout(this.asking);
    this.asking = setTimeout(() => {
      this.asks = asks && ![...this.players.values()].some(({ source }) => source !== undefined);
      this.decide("no player has loaded the stream");
    }, after);
  }

  /** Joins the tree if a player needs it and the viewer agrees, and else leaves it. */
  private decide(reason: string): void {
    const isNeeded = [...this.players.values()].some(({ absence }) => absence === undefined);
    const before = this.current;
    this.current = this.helps && (isNeeded || this.asks) ? this.consent : "off";
    if (this.current === before) return;
    this.viewer?.setConsent(this.current, reason);
    if (before !== "off") this.library.left();
  }

  private resolve(uri: string): string | Promise<string> {
    return this.options.resolve?.(uri) ?? uri;
  }

  private async readPlaylist(uri: string): Promise<Answer> {
    const address = await this.resolve(uri);
    const answer = await this.request(address, {});
    if (!answer.ok) throw new Error(`status ${answer.status}`);
    // If a hook has changed the URL, the playlist keeps the original one as its base.
    return { text: await answer.text(), url: address === uri ? answer.url || uri : uri };
  }

  private take(publication: Publication): void {
    const counters = this.viewer?.counters;
    if (publication.type === "chunk" && counters)
      this.rate.chunk(keyText(publication.object), counters);
    else if (publication.type === "complete") this.rate.complete(keyText(publication.object));
    this.library.take(publication);
    if (publication.type === "header" && publication.header.type === "master")
      for (const rendition of this.playlists.renditions) this.library.asks(rendition);
  }

  /**
   * Returns the configuration for `new Hls(...)`, with the page's own settings. Loaders among these
   * read what comes from the CDN. The configuration can be used for any number of players.
   */
  config(config: Partial<HlsConfig> = {}): Partial<HlsConfig> {
    if (this.isDestroyed)
      console.warn(
        "This EspalierPlayer was destroyed, so the stream comes from the CDN. Create a new one.",
      );
    if (!this.viewer && !this.options.resolve && !this.meter) return config;
    const enters = (hls: Hls, plain: Plain) => this.enters(hls, config, plain);
    return { ...config, cmcdController: entrance(enters, config.cmcdController) };
  }

  /** Takes a new player, and returns its loaders. `own` are the page's settings. */
  private enters(hls: Hls, own: Partial<HlsConfig>, plain: Plain): ReturnType<typeof loaders> {
    const { library, playlists, recognition, rate, viewer } = this;
    if (!this.options.request) this.request = requester(hls.config) ?? this.request;
    library.begin(hls.config.lowLatencyMode);
    stayNear(hls, own, () => library.flows);
    const serves = () => (viewer?.statistics()?.children.length ?? 0) > 0;
    const changed = () => {
      if (presence.isDestroyed) this.players.delete(hls);
      this.decide(presence.absence ?? "");
    };
    const presence: Presence = new Presence(hls, serves, changed, () => {
      this.meter?.follow(this.showing?.[1].media);
    });
    this.players.set(hls, presence);
    // The last measurement may be made when the player no longer exists.
    if (this.meter) hls.on(classOf(hls).Events.FRAG_BUFFERED, this.state);
    const tree = {
      ...{ hls, library, playlists, recognition, rate },
      numbers: numbersByKind(),
      isMember: viewer !== undefined,
      isThere: () => viewer?.hasSession ?? false,
      resolve: (uri: string) => this.resolve(uri),
      request: async (uri: string, init: RequestInit) =>
        this.request(await this.resolve(uri), init),
      ask: (uri: string, signal: AbortSignal, isPart: boolean) =>
        viewer?.askCdn(uri, signal, isPart) ?? (() => undefined),
      plain: (bytes: number) => {
        this.plainBytes += bytes;
        if (!presence.isOurs) return;
        this.channelBytes += bytes;
        viewer?.countPlain(bytes);
      },
    };
    return loaders(tree, plain);
  }

  /** Changes what the viewer agrees to. Playback continues. */
  setConsent(value: Consent): void {
    this.consent = agreed(value);
    if (this.options.onOrigin && this.origin === undefined) this.ask(true, 0);
    this.decide("the viewer's consent has changed");
  }

  /** The bytes of media since the player was created. */
  get totals(): Totals {
    return totalsOf(this.viewer, this.plainBytes);
  }

  /** Returns the current figures. `hls` is the player, which knows the latency and the buffer. */
  statistics(hls: Pick<Hls, "latency" | "mainForwardBufferInfo">): PlayerStatistics {
    const buffer = hls.mainForwardBufferInfo?.len ?? 0;
    return { ...this.totals, ...placeOf(this.viewer), latency: hls.latency, buffer };
  }

  /**
   * Removes the viewer from the tree for good. hls.js continues to play from the CDN, until the page
   * destroys it too.
   */
  destroy(): void {
    this.isDestroyed = true;
    clearTimeout(this.asking);
    this.unwatch?.();
    this.meter?.close();
    this.viewer?.close();
  }
}
