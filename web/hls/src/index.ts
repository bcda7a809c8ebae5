/**
 * `@espalier/hls.js` lets hls.js play from the tree of viewers.
 *
 * It gives hls.js's requests for fragments to the same core as the script does. hls.js's own loaders
 * read the playlists, and everything that the tree does not have.
 */
import type { Consent, Espalier, EspalierOptions } from "@espalier/client";
import {
  agreed,
  lastOf,
  TOO_OLD,
  isTooOld,
  Meter,
  NOT_NEEDED,
  Supply,
  lookUp,
  placeOf,
  totalsOf,
  type Viewer,
  type Watcher,
  type PlayerState,
  type PlayerStatistics,
  type Totals,
} from "@espalier/client/internal";
import type Hls from "hls.js";
import type { HlsConfig } from "hls.js";
import {
  AdapterMembership,
  URL_QUERY_DELAY,
  URL_QUERY_LINGER,
} from "./control/adapter_membership.js";
import { needsNoParts } from "./control/live_distance.js";
import { entrance, type Plain } from "./entrance.js";
import { requester, type Request } from "./hooks.js";
import { stayNear } from "./latency.js";
import { loaders, resolvingLoaders, type Player } from "./loaders.js";
import { watchOutsiders } from "./outsiders.js";
import { followRestarts } from "./restarts.js";
import { restrain } from "./restrain.js";
import { WatchedPlayer, classOf } from "./watched_player.js";

export type {
  Admission,
  Consent,
  EspalierOptions,
  LinkChange,
  SourceChange,
} from "@espalier/client";
export type { PlayerStatistics, Totals };

export interface PlayerOptions extends EspalierOptions {
  /** The share of viewers, 0 to 1, that use the tree at all: 0 is the kill switch. By default 1. */
  readonly rollout?: number;
}

/** A viewer, and the configuration that makes hls.js play from it. */
export class EspalierPlayer {
  /** The viewer in the tree. Undefined if `rollout` excludes this browser, or if it is too old. */
  readonly viewer: Espalier | undefined;
  /** Vue wraps only plain objects in proxies, through which private members cannot be read. */
  readonly [Symbol.toStringTag] = "EspalierPlayer";
  private readonly supply: Supply | undefined;
  #request: Request;
  readonly #last: Player["last"] = {};
  /** The bytes of other streams than the channel's. */
  #otherBytes = 0;
  readonly #meter: Meter | undefined;
  /** What the player knew when it last showed the channel. */
  #played = { height: 0, bitrate: 0, download: 0, latencyMs: 0 };
  #consent: Consent;
  readonly #membership = new AdapterMembership();
  #isDestroyed = false;
  /** The players that hls.js has made with our settings, and that still exist. */
  readonly #players = new Map<Hls, WatchedPlayer>();
  /** Makes each player follow the latest check-in. */
  readonly #restraints = new WeakMap<Hls, () => void>();
  #explained = "";
  #queryTimer: ReturnType<typeof setTimeout> | undefined;
  #unwatch: (() => void) | undefined;

  constructor(private readonly options: PlayerOptions) {
    this.#consent = agreed(options.consent);
    this.#request = options.request ?? ((uri, init) => fetch(uri, init));
    if (isTooOld()) {
      this.#standBy();
      return;
    }
    // A rollout that is not a number includes nobody.
    const isMember = Math.random() < (options.rollout === undefined ? 1 : options.rollout);
    if (!isMember && options.measure === false) return;
    const forViewer: EspalierOptions = {
      latencyMs: () => (lastOf([...this.#players.keys()])?.latency ?? 0) * 1_000,
      ...options,
      onOrigin: (uri) => {
        this.#queryUrl(false, URL_QUERY_LINGER);
        options.onOrigin?.(uri);
      },
    };
    this.supply = new Supply(forViewer, (uri, init) =>
      this.#request(uri, init, this.#last.context),
    );
    const { viewer } = this.supply;
    if (options.measure !== false) this.#meter = new Meter(options, viewer, "hls.js", this.#state);
    if (!isMember) {
      // The viewer only lends its id to the measurements.
      viewer.close();
      return;
    }
    this.viewer = viewer;
    if (options.onOrigin) this.#queryUrl(true, URL_QUERY_DELAY);
    this.#unwatch = watchOutsiders(() => this.#players.size === 0 && this.#consent !== "off");
  }

  /** Leaves hls.js to itself. A page that knows only the channel still needs the stream's URL. */
  #standBy(): void {
    console.warn(`Espalier takes no part: ${TOO_OLD}.`);
    if (!this.options.onOrigin) return;
    this.#lookUp().then((source) => {
      if (!this.#isDestroyed) this.options.onOrigin?.(source);
    }, console.warn);
  }

  readonly #lookUp = async (): Promise<string> => {
    const { endpoints, channel, token } = this.options;
    const given = typeof token === "function" ? await token() : token;
    return (await lookUp(endpoints[0] ?? "", { channel }, given)).source;
  };

  /** The {@link viewer} with its internal members. */
  private get member(): Viewer | undefined {
    return this.viewer && this.supply?.viewer;
  }

  /** The newest player that shows the channel, and its element. */
  get #showing(): [Hls, WatchedPlayer] | undefined {
    const shows = ({ source, isOurs, media }: WatchedPlayer) => source && isOurs && media;
    return lastOf([...this.#players].filter(([, player]) => shows(player)));
  }

  readonly #state = (): PlayerState => {
    const [hls] = this.#showing ?? [];
    const level = hls?.levels[hls.currentLevel];
    if (hls && level)
      this.#played = {
        height: level.height || ((hls.media as HTMLVideoElement | null)?.videoHeight ?? 0),
        bitrate: level.averageBitrate,
        download: hls.bandwidthEstimate,
        latencyMs: hls.latency * 1_000,
      };
    const totals = totalsOf(this.member, this.supply?.plainBytes ?? 0);
    const shifted = this.supply?.countShifted();
    return { ...totals, ...this.#played, ...shifted, consent: this.#consent, estimated: false };
  };

  /** Leaves the tree if it has not helped for some fragments, and joins again when it may. */
  #judge({ proxy, viewer, origin, admission }: Supply): void {
    const judgement = this.#membership.judge(
      proxy.participation,
      proxy.has("staysOut"),
      viewer.hasSession,
      performance.now(),
    );
    if (!judgement) return;
    this.#joinOrLeave(judgement.why);
    if (!judgement.counted) return;
    admission.obstacle = judgement.counted;
    const sources = this.#watched.map(({ source }) => source);
    const text =
      judgement.counted === "too_late"
        ? "Espalier leaves the tree, because hls.js needs its segments before the tree has them."
        : `Espalier leaves the tree, because it has nothing that hls.js reads. hls.js plays ` +
          `${sources.join(", ")}, and the channel "${this.options.channel}" is ${origin ?? "unknown"}.`;
    if (text !== this.#explained) console.warn(text);
    this.#explained = text;
  }

  get #watched(): WatchedPlayer[] {
    return [...this.#players.values()];
  }

  /** Begins or ends a session that only asks for the channel's URL, after some time. */
  #queryUrl(isWanted: boolean, after: number): void {
    clearTimeout(this.#queryTimer);
    this.#queryTimer = setTimeout(() => {
      this.#membership.queryUrl(
        isWanted,
        this.#watched.some(({ source }) => source !== undefined),
      );
      this.#joinOrLeave("no player has loaded the stream");
    }, after);
  }

  /** Joins or leaves the tree if the last event calls for that. `reason` names the event. */
  #joinOrLeave(reason: string): void {
    if (!this.supply) return;
    const isAbsent = this.#watched.every(({ absence }) => absence);
    const { engine } = this.supply.admission;
    const consent = this.#membership.poll(this.#consent, isAbsent, engine, performance.now());
    if (consent) this.viewer?.setConsent(consent, reason);
  }

  /**
   * Returns the configuration for `new Hls(...)`, with the page's own settings. Loaders among these
   * read what comes from the CDN. The configuration can be used for any number of players.
   */
  config(config: Partial<HlsConfig> = {}): Partial<HlsConfig> {
    if (this.#isDestroyed)
      console.warn(
        "This EspalierPlayer was destroyed, so the stream comes from the CDN. Create a new one.",
      );
    if (!this.viewer && !this.options.resolve && !this.#meter) return config;
    const enters = (hls: Hls, plain: Plain) => this.#enters(hls, config, plain);
    return Object.assign({}, config, { cmcdController: entrance(enters, config.cmcdController) });
  }

  /** Takes a new player, and returns its loaders. `own` are the page's settings. */
  #enters(hls: Hls, own: Partial<HlsConfig>, plain: Plain): ReturnType<typeof loaders> {
    const { supply, member: viewer, options } = this;
    if (isTooOld() && options.resolve) return resolvingLoaders(options.resolve, plain);
    if (!options.request) this.#request = requester(hls.config) ?? this.#request;
    viewer?.takeParts(hls.config.lowLatencyMode);
    stayNear(hls, own, () => viewer?.hasSession ?? false);
    const serves = () =>
      (viewer?.statistics()?.children.length ?? 0) > 0 ||
      !!supply?.proxy.participation.lingers(performance.now());
    const changed = () => {
      if (player.isDestroyed) this.#players.delete(hls);
      this.#joinOrLeave(player.absence ?? "");
    };
    const player: WatchedPlayer = new WatchedPlayer(hls, serves, changed, () => {
      this.#meter?.follow(this.#showing?.[1].media);
    });
    this.#players.set(hls, player);
    // The last measurement may be made when the player no longer exists.
    if (this.#meter) hls.on(classOf(hls).Events.FRAG_BUFFERED, this.#state);
    const ours = () => (player.isOurs ? supply : undefined);
    followRestarts(hls, {
      origin: () => (this.#isDestroyed ? undefined : ours()?.origin),
      moves: player.moves,
      lookUp: this.#lookUp,
    });
    let discontinuity = 0;
    if (supply)
      this.#restraints.set(
        hls,
        restrain(hls, supply, () => player.isOurs),
      );
    hls.on(classOf(hls).Events.MANIFEST_LOADING, this.#checkIn);
    hls.on(classOf(hls).Events.FRAG_LOADED, (_, { frag, part }) => {
      if (!supply || !player.isOurs || (frag.type as string) !== "main") return;
      if (discontinuity !== frag.cc) supply.proxy.participation.changed(performance.now());
      discontinuity = frag.cc;
      const isFar = needsNoParts(
        hls.targetLatency ?? 0,
        hls.latestLevelDetails?.targetduration ?? 1,
      );
      if (part && isFar && supply.proxy.reception.hasOnlySegments) hls.lowLatencyMode = false;
      this.#judge(supply);
    });
    const count = (bytes: number) => (this.#otherBytes += bytes);
    return loaders(
      {
        hls,
        supply: ours,
        resolve: options.resolve,
        request: this.#request,
        last: this.#last,
        count,
      },
      plain,
    );
  }

  /** Begins to check in. */
  readonly #checkIn = (): void => {
    const { supply } = this;
    if (!supply || this.#isDestroyed) return;
    const watcher = (): Watcher => ({
      consent: this.viewer ? this.#consent : "off",
      isKnown: !!this.#meter,
      isWatching: this.#watched.some(({ idleness }) => !idleness),
      isSteered: true,
      fromCdn: supply.plainBytes,
    });
    const query = () => ({ channel: this.options.channel });
    void supply.admission.start(query, watcher, (joins) => {
      for (const [hls, player] of this.#players) {
        this.#restraints.get(hls)?.();
        if (joins && player.isOurs) player.join();
      }
      this.#joinOrLeave(NOT_NEEDED);
    });
  };

  /** Changes what the viewer agrees to. Playback continues. */
  setConsent(value: Consent): void {
    this.#consent = agreed(value);
    if (this.options.onOrigin && this.supply?.origin === undefined) this.#queryUrl(true, 0);
    this.supply?.admission.refresh();
    this.#joinOrLeave("the viewer's consent has changed");
  }

  /** The bytes of media since the player was created. */
  get totals(): Totals {
    return totalsOf(this.member, this.#otherBytes + (this.supply?.plainBytes ?? 0));
  }

  /** Returns the current figures. `hls` is the player, which knows the latency and the buffer. */
  statistics(hls: Pick<Hls, "latency" | "mainForwardBufferInfo">): PlayerStatistics {
    const buffer = hls.mainForwardBufferInfo?.len ?? 0;
    return { latency: hls.latency, buffer, ...this.totals, ...placeOf(this.member) };
  }

  /**
   * Removes the viewer from the tree for good. hls.js continues to play from the CDN, until the page
   * destroys it too.
   */
  destroy(): void {
    this.#isDestroyed = true;
    clearTimeout(this.#queryTimer);
    this.#unwatch?.();
    this.#meter?.close();
    this.supply?.admission.stop();
    for (const hls of this.#players.keys()) this.#restraints.get(hls)?.();
    this.viewer?.close();
  }
}
