/**
 * `@espalier/client/any-player` lets any player that reads segments with `fetch` or `XMLHttpRequest`
 * play from the tree. A service worker passes its requests to this page. Playlists, MPDs, keys and
 * licences are not touched.
 */
import { Espalier } from "../espalier.js";
import { agreed, type Consent, type EspalierOptions } from "../options.js";
import { cutsOf } from "../players/addresses.js";
import { placeOf, totalsOf, type PlayerStatistics, type Totals } from "../players/figures.js";
import { Meter, type PlayerState } from "../players/meter.js";
import { Worth } from "../players/worth.js";
import { Installation } from "./installation.js";
import { Screen, streamAddress } from "./screen.js";
import { Supply } from "./supply.js";

export type { Consent, PlayerStatistics, Totals };

/** How often to look at the page and to speak to the worker, in ms. */
const LOOK_MS = 1_000;

export interface AnyPlayerOptions extends Omit<EspalierOptions, "request" | "tracks" | "parts"> {
  /** The service worker's file, on the page's own origin. By default `/espalier-worker.js`. */
  readonly worker?: string;
  /** Called when the page has begun to play a live stream. That is the time to ask for consent. */
  readonly onPlaying?: () => void;
}

/** Why a viewer plays without the tree. Nodes count these reasons. */
type Obstacle = "native_player" | "no_worker" | "other_stream" | "too_late";

/** The viewer of a page. Its events are `joined`, and `left` with the reason as `detail`. */
export class AnyPlayer extends EventTarget {
  readonly viewer: Espalier;
  private readonly screen = new Screen();
  private readonly worth = new Worth();
  private readonly supply: Supply;
  private readonly installation: Installation;
  private readonly meter: Meter | undefined;
  private readonly timer: ReturnType<typeof setInterval>;
  private readonly explained = new Set<Obstacle>();
  private consent: Consent;
  private origin: string | undefined;
  /** The bytes from the CDN in the last measurement. */
  private estimate = 0;
  private hasPlayed = false;
  private isInTree = false;
  /** Whether the tree has what the player reads, as far as is known. */
  private helps = true;
  /** Why this page has no working service worker. */
  private trouble = Installation.obstacle;

  constructor(private readonly options: AnyPlayerOptions) {
    super();
    this.consent = agreed(options.consent);
    const supply = (this.supply = new Supply(
      () => this.viewer,
      () => this.screen.buffer,
      this.judged,
      this.timed,
    ));
    this.installation = new Installation(options.worker ?? "/espalier-worker.js", (asked, port) => {
      supply.asked(asked, port);
    });
    this.viewer = new Espalier({
      ...options,
      consent: "off",
      measure: options.measure !== false,
      parts: true,
      request: (url, init) => supply.request(url, init),
      onPublication: (publication) => {
        supply.take(publication);
        options.onPublication?.(publication);
      },
      onAddressParts: (parts) => {
        supply.names.cut(cutsOf(parts));
        options.onAddressParts?.(parts);
      },
      onOrigin: (uri) => {
        this.origin = uri;
        options.onOrigin?.(uri);
      },
      onJoined: this.joined,
      onLeft: this.left,
      onTurnedAway: () => {
        void this.uninstall();
        options.onTurnedAway?.();
      },
    });
    if (options.measure !== false)
      this.meter = new Meter(options, this.viewer, "script", this.state);
    this.timer = setInterval(this.look, LOOK_MS);
  }

  /**
   * Outside the tree, no worker sees the player's requests. What was decoded and did not come from
   * other viewers has come from the CDN.
   */
  private readonly state = (): PlayerState => {
    const { totals, consent, screen } = this;
    const decoded = screen.decodedBytes - totals.fromPeers;
    this.estimate = Math.max(this.estimate, decoded, totals.fromCdn);
    const height = screen.live instanceof HTMLVideoElement ? screen.live.videoHeight : 0;
    // Figures that only viewers in the tree have would make the groups of an experiment differ.
    const unknown = { bitrate: 0, download: 0, latencyMs: 0 };
    return { ...totals, ...unknown, fromCdn: this.estimate, estimated: true, consent, height };
  };

  private readonly look = (): void => {
    const idleness = this.screen.look((this.viewer.statistics()?.children.length ?? 0) > 0);
    this.meter?.follow(this.screen.live);
    if (this.screen.isNative)
      this.explain(
        "native_player",
        "the browser plays the stream itself. Let the page prefer its own player where Media Source " +
          "Extensions exist, for example by asking Hls.isSupported() before canPlayType()",
      );
    if (this.isInTree) this.trouble ??= this.installation.silence;
    if (idleness === undefined && this.trouble !== undefined)
      this.explain("no_worker", this.trouble);
    if (idleness === undefined && this.trouble === undefined && !this.hasPlayed) {
      this.hasPlayed = true;
      this.options.onPlaying?.();
    }
    this.helps ||= this.worth.isWorthAnotherTry(performance.now(), 0);
    const useless = this.helps ? undefined : "the tree does not have what the player reads in time";
    const reason = idleness ?? this.trouble ?? useless;
    this.viewer.setConsent(reason === undefined ? this.consent : "off", reason);
    if (this.isInTree) this.installation.tell(this.supply.catalogue.places);
  };

  /** The worker is installed only for viewers that have agreed, and that the channel admits. */
  private readonly joined = (): void => {
    this.isInTree = true;
    this.installation.install().catch((error: unknown) => {
      this.trouble = error instanceof Error ? error.message : String(error);
    });
    this.dispatchEvent(new Event("joined"));
    this.options.onJoined?.();
  };

  private readonly left = (reason: string): void => {
    this.isInTree = false;
    this.installation.rest();
    this.dispatchEvent(new CustomEvent("left", { detail: reason }));
    this.options.onLeft?.(reason);
  };

  private readonly judged = (has: boolean): void => {
    if (has) this.worth.hit(performance.now());
    if (has || !this.worth.miss(performance.now(), 0, true)) return;
    this.helps = false;
    const [source, origin] = [this.source, this.origin].map((url) => url ?? "unknown");
    const channel = `the channel "${this.options.channel}" is ${origin}`;
    this.explain(
      "other_stream",
      `the tree has none of its segments. It plays ${source}, and ${channel}`,
    );
  };

  private readonly timed = (bytes: number, isLate: boolean): void => {
    if (!this.worth.timed(performance.now(), 0, bytes, isLate)) return;
    this.helps = false;
    this.explain(
      "too_late",
      "the player needs its segments before the tree has them. Let it stay three segments behind " +
        "live, for example with suggestedPresentationDelay in the MPD",
    );
  };

  /** Tells the page's developer and the node, once for each obstacle. */
  private explain(obstacle: Obstacle, why: string): void {
    if (this.explained.has(obstacle)) return;
    this.explained.add(obstacle);
    console.warn(`Espalier takes no part in this page's playback: ${why}.`);
    const [node] = this.options.endpoints;
    const init: RequestInit = { method: "POST", mode: "no-cors", credentials: "omit" };
    fetch(new URL(`/bystanders/${obstacle}`, node), init).catch(() => undefined);
  }

  private async uninstall(): Promise<void> {
    if (Installation.obstacle === undefined) await this.installation.remove();
  }

  /** The address of the stream that the page plays, if it ends in `.m3u8` or `.mpd`. */
  get source(): string | undefined {
    return streamAddress();
  }

  /** Changes what the viewer agrees to. Playback continues. */
  setConsent(value: Consent): void {
    this.consent = agreed(value);
    this.look();
    if (this.consent === "off") void this.uninstall();
  }

  /** The bytes of media since the page was opened. Those before the viewer joined are not counted. */
  get totals(): Totals {
    return totalsOf(this.viewer, this.supply.plainBytes);
  }

  statistics(): PlayerStatistics {
    const latency = (this.viewer.statistics()?.latencyMs ?? 0) / 1_000;
    return { ...this.totals, ...placeOf(this.viewer), latency, buffer: this.screen.buffer / 1_000 };
  }

  /** Leaves the tree for good, and unregisters the worker. The player continues from the CDN. */
  async remove(): Promise<void> {
    clearInterval(this.timer);
    this.meter?.close();
    this.viewer.close();
    await this.uninstall();
  }
}
