/**
 * `@espalier/client/any-player` lets any player that reads segments with `fetch` or `XMLHttpRequest`
 * play from the tree. Playlists, MPDs, keys and licences are not touched.
 */
import { isTooOld } from "../compat/baseline.js";
import { listen } from "../compat/signals.js";
import type { Espalier } from "../espalier.js";
import { agreed, mistakeIn, warnings, type Consent, type EspalierOptions } from "../options.js";
import { placeOf, totalsOf, type PlayerStatistics, type Totals } from "../players/figures.js";
import { Meter, type PlayerState } from "../players/meter.js";
import { NOT_NEEDED } from "../players/admission_client.js";
import type { Supply } from "../players/supply.js";
import { Participation } from "../membership/participation.js";
import { bystander } from "./bystander.js";
import { ChannelFinder } from "./channel_finder.js";
import { Installation } from "./installation.js";
import { Intake } from "./intake.js";
import { Measures } from "./measures.js";
import type { Reply } from "./messages.js";
import { answerers, wrapRequests, type Answerer } from "./page_requests.js";
import { Recordings } from "./recordings.js";
import { MANIFEST, Screen, streamAddress } from "./screen.js";
import { traffic } from "./traffic.js";

export type { Consent, PlayerStatistics, Totals };

/** How often to look at the page and to speak to the worker, in ms. */
const LOOK_MS = 1_000;
/** Each allows more than the one before. */
const CONSENTS: readonly Consent[] = ["off", "receive", "share"];
const PAUSES = {
  behind: "the player is too far behind live to share",
  narrow: "the connection has no bandwidth to spare for this rendition",
};

export interface AnyPlayerOptions extends Omit<
  EspalierOptions,
  "channel" | "request" | "tracks" | "parts" | "unread"
> {
  /** Without it, the node is asked for the public channel of the stream that the page plays. */
  readonly channel?: string | undefined;
  /**
   * The service worker's file, on the page's own origin. Without this, `/espalier-worker.js` and then the
   * node's own are tried, but only if the player's requests cannot be answered in the page.
   */
  readonly worker?: string;
  /** Called when the page has begun to play a live stream or its recording. That is the time to ask for consent. */
  readonly onPlaying?: () => void;
}

/** Why a viewer plays without the tree. Nodes count these reasons. */
type Obstacle = "native_player" | "no_worker" | "other_stream" | "too_late";

/** A node under a path of the page's own site has the worker's file too. */
function workerPaths({ worker, endpoints }: AnyPlayerOptions): string[] {
  const file = "/espalier-worker.js";
  const node = String(endpoints).replace(location.origin, "").replace(/\/$/, "");
  return worker ? [worker] : /^\/[^/,][^,]*$/.test(node) ? [file, node + file] : [file];
}

/** The viewer of a page. Its events are `joined`, and `left` with the reason as `detail`. */
export class AnyPlayer extends EventTarget {
  readonly viewer!: Espalier;
  protected readonly screen = new Screen();
  protected readonly removed = new AbortController();
  protected isInTree = false;
  /** Why the viewer cannot take part, whatever it agrees to. */
  protected obstacle: string | undefined;
  /** The options, with the present channel. */
  protected readonly target!: AnyPlayerOptions & { channel: string };
  private readonly finder: ChannelFinder | undefined;
  private readonly answerer!: Answerer;
  /** Tells the site's other tabs when consent is withdrawn. */
  private readonly tabs = new BroadcastChannel("espalier");
  private readonly recordings!: Recordings;
  private readonly intake!: Intake;
  protected readonly supply!: Supply;
  private readonly installation!: Installation;
  private readonly meter: Meter | undefined;
  private readonly timer!: ReturnType<typeof setInterval>;
  private readonly explained = new Set<Obstacle>();
  private consent!: Consent;
  private readonly measures = new Measures(this.screen, this.removed.signal);
  private hasPlayed = false;
  /** The channel, once it is known. */
  private channel: string | undefined;
  /** Since when the stream plays that the following fields are about. */
  private since = 0;
  /** Why the player gets nothing from the tree. */
  private useless: string | undefined;
  private usesWorker = false;
  private workerProblem: string | undefined;
  private sessionProblem: string | undefined;

  constructor(protected readonly options: AnyPlayerOptions) {
    if (isTooOld()) return bystander(options) as AnyPlayer;
    super();
    this.consent = agreed(options.consent);
    this.channel = options.channel;
    this.target = { ...options, channel: options.channel ?? "(unknown)" };
    if (options.channel === undefined)
      this.finder = new ChannelFinder(options.endpoints, this.found, this.removed.signal);
    this.installation = new Installation(workerPaths(options), (asked, port) => {
      const ask = this.intake.take(asked.url);
      if (ask) ask(asked, port);
      else {
        port.postMessage({ type: "cdn", isUnrelated: true } satisfies Reply);
        port.close();
      }
    });
    this.recordings = new Recordings(options);
    this.answerer = (url) => {
      if (MANIFEST.test(url)) {
        this.recordings.note(url);
        if (!this.screen.live) this.attend(url.replace(/[?#].*/, ""));
      }
      return this.installation.isAnswering ? undefined : this.intake.take(url);
    };
    const warn = options.onSession ?? warnings();
    const forViewer: EspalierOptions = {
      ...this.target,
      parts: true,
      onSession: (problem) => {
        this.sessionProblem = problem;
        warn(problem);
      },
      onJoined: this.joined,
      onLeft: this.left,
      onTurnedAway: () => {
        void this.uninstall();
        options.onTurnedAway?.();
      },
    };
    this.intake = new Intake(forViewer, this.screen);
    this.supply = this.intake.supply;
    this.viewer = this.supply.viewer;
    const mistake = mistakeIn(this.target);
    if (mistake) console.warn(`Espalier takes no part: ${mistake}.`);
    else if (options.measure !== false)
      this.meter = new Meter(this.target, this.supply.viewer, "script", this.state);
    const look = this.look.bind(this);
    this.timer = setInterval(look, LOOK_MS);
    listen(document, "playing", look, this.removed.signal, { capture: true });
    this.tabs.onmessage = ({ data }: MessageEvent<Consent>) => {
      if (CONSENTS.indexOf(data) < CONSENTS.indexOf(this.consent)) this.setConsent(data);
    };
    answerers.add(this.answerer);
    wrapRequests();
  }

  private readonly state = (): PlayerState => ({
    ...this.measures.state(this.totals, this.supply.plainBytes),
    ...this.supply.countShifted(),
    consent: this.consent,
  });

  protected look(): void {
    const idleness = this.screen.look(this.loadsMedia && !this.removed.signal.aborted);
    this.measures.look(this.supply.plainBytes, this.installation.isAnswering);
    if (this.since !== this.screen.since && !this.supply.admission.isNewcomer)
      this.supply.proxy.participation = new Participation();
    this.since = this.screen.since;
    if (this.screen.live && !this.removed.signal.aborted && !mistakeIn(this.target))
      this.finder?.look(this.since, this.supply.viewer.hasSession);
    void this.checkRecording();
    this.meter?.follow(this.finder?.problem ? undefined : this.screen.live);
    const unready = (idleness && (this.nativePlayer ?? idleness)) ?? this.finder?.problem;
    this.obstacle = this.removed.signal.aborted
      ? "the page has removed it"
      : (mistakeIn(this.target) ??
        (this.supply.admission.isNewcomer ? undefined : unready) ??
        this.uselessness);
    if (this.obstacle === undefined && !unready && !this.hasPlayed) {
      this.hasPlayed = true;
      this.options.onPlaying?.();
    }
    if (!unready || this.screen.isNative) this.attend();
    if (!this.supply.admission.isNeeded && this.consent !== "off") this.obstacle ??= NOT_NEEDED;
    this.viewer.setConsent(this.obstacle === undefined ? this.consent : "off", this.obstacle);
    if (
      this.isInTree &&
      (this.options.worker || this.supply.proxy.participation.isUnseen(performance.now()))
    )
      this.useWorker();
    if (this.usesWorker) this.installation.tell(this.intake.places);
  }

  private async checkRecording(): Promise<void> {
    const { recording } = this.screen;
    // Without consent, a node does not learn what else the page plays.
    const mayAsk = this.consent !== "off" || (!this.finder && this.meter !== undefined);
    if (!recording || !mayAsk || this.removed.signal.aborted || mistakeIn(this.target)) return;
    if (!(await this.recordings.confirms(recording))) return;
    this.screen.confirmed = recording;
    this.look();
  }

  /** Whether the page has a player. The browser lists requests that the wrappers do not see. */
  private get loadsMedia(): boolean {
    return traffic.fromNetwork > 0 || streamAddress() !== undefined;
  }

  /** Begins to check in. Until the channel is known, a playlist's URL stands for it. */
  private attend(source = ""): void {
    if (!this.mayCheckIn || mistakeIn(this.target) || this.removed.signal.aborted) return;
    const { admission } = this.supply;
    void admission.attend(
      () => (this.channel ? { channel: this.channel } : { source }),
      () => {
        const watches =
          !admission.verdict || this.screen.live?.paused === false || this.screen.isNative;
        return watches && this.mayCheckIn ? this.state() : undefined;
      },
      (joins) => {
        if (joins && !this.options.channel) this.found(joins);
        this.look();
      },
    );
  }

  /** Without consent, a node learns of the viewer only if it is measured anyway. */
  protected get mayCheckIn(): boolean {
    return this.consent !== "off" || (!!this.meter && !!this.channel);
  }

  private get nativePlayer(): string | undefined {
    if (!this.screen.isNative) return undefined;
    return this.explain(
      "native_player",
      "the browser plays the stream itself; let the page prefer its own player where Media Source " +
        "Extensions exist, for example by asking Hls.isSupported() before canPlayType()",
    );
  }

  /** Why the viewer would receive the stream in vain. */
  private get uselessness(): string | undefined {
    if (this.supply.proxy.has("staysOut")) return "the stream is marked per viewer";
    const now = performance.now();
    const isNeeded = !this.supply.proxy.participation.poll(now, this.isInTree);
    return (this.useless = isNeeded ? undefined : (this.useless ?? this.whyUnused(now)));
  }

  private whyUnused(now: number): string {
    const { origin, proxy } = this.supply;
    const { participation, lastUrl } = proxy;
    if (participation.unused === "late")
      return this.explain(
        "too_late",
        "the player needs its segments before the tree has them; let it stay three segments behind " +
          "live, for example with suggestedPresentationDelay in the MPD",
      );
    if (this.screen.live?.paused) return "playback is paused";
    if (participation.isUnseen(now))
      return this.explain(
        "no_worker",
        `the player reads in a Web Worker, or with a fetch from before this script; for the latter, ${this.workerProblem ?? this.installation.silence}`,
      );
    if (this.supply.proxy.has("lacksRanges"))
      return this.explain(
        "other_stream",
        "the CDN ignores Range, so the viewer's own URLs need viewer_address_parts in the policy",
      );
    if (participation.hasTaken) return "the player no longer reads the channel's segments";
    return this.explain(
      "other_stream",
      `the tree has none of its segments: it reads ${lastUrl.split("?")[0]}, and the channel "${this.target.channel}" is ${origin ?? "unknown"}`,
    );
  }

  /** The worker is installed only for viewers that have agreed, and that the channel admits. */
  private useWorker(): void {
    if (this.usesWorker || this.screen.live?.paused) return;
    this.usesWorker = true;
    this.installation.install().then(
      () => {
        this.supply.proxy.participation.begin(performance.now());
      },
      (error: unknown) => {
        this.workerProblem = error instanceof Error ? error.message : String(error);
      },
    );
  }

  private readonly found = (channel: string): void => {
    if (channel === this.target.channel) return;
    // A newcomer has found the channel by its check-in.
    if (!this.supply.admission.isNewcomer) this.supply.admission.leave();
    this.target.channel = this.channel = channel;
    this.supply.setChannel(channel);
    this.look();
  };

  private readonly joined = (): void => {
    this.isInTree = true;
    this.dispatchEvent(new Event("joined"));
    this.options.onJoined?.();
  };

  private readonly left = (reason: string): void => {
    this.isInTree = false;
    this.dispatchEvent(new CustomEvent("left", { detail: reason }));
    this.options.onLeft?.(reason);
  };

  /** Tells the page's developer and the node, once for each obstacle. Returns the reason. */
  private explain(obstacle: Obstacle, why: string): string {
    this.supply.admission.obstacle = obstacle;
    if (this.explained.has(obstacle)) return why;
    this.explained.add(obstacle);
    console.warn(`Espalier takes no part in this page's playback: ${why}.`);
    const [node] = this.options.endpoints;
    const init: RequestInit = { method: "POST", mode: "no-cors", credentials: "omit" };
    fetch(`${node?.replace(/\/+$/, "")}/bystanders/${obstacle}`, init).catch(() => undefined);
    return why;
  }

  private async uninstall(): Promise<void> {
    if (this.usesWorker) this.installation.rest();
    this.usesWorker = false;
    await this.installation.remove().catch(() => undefined);
  }

  protected get withoutConsent(): string {
    return `the viewer's consent is "${this.consent}"`;
  }

  /** Says in one sentence whether this viewer takes part, and why not. */
  diagnose(): string {
    this.look();
    const session = this.supply.viewer.hasSession
      ? undefined
      : (this.sessionProblem ?? "no node has answered yet");
    const reason = this.obstacle ?? (this.consent === "off" ? this.withoutConsent : session);
    if (reason !== undefined)
      return `Espalier takes no part: ${reason}${reason.endsWith("?") ? "" : "."}`;
    if (placeOf(this.supply.viewer).isAlone)
      return "Espalier has joined, but no link to another viewer opens.";
    const { pause, isUnread } = this.supply.proxy.reception;
    if (pause) return `Espalier has joined, but ${PAUSES[pause]}.`;
    if (isUnread) return "Espalier has joined, but has nobody to share with.";
    return this.supply.proxy.participation.hasTaken
      ? "Espalier takes part."
      : "Espalier has joined, but the player has taken nothing from it yet.";
  }

  /** The address of the stream that the page plays, if it ends in `.m3u8` or `.mpd`. */
  get source(): string | undefined {
    return streamAddress();
  }

  /** Changes what the viewer agrees to. A withdrawal holds for all tabs of the site. Playback continues. */
  setConsent(value: Consent): void {
    const isLess = CONSENTS.indexOf(agreed(value)) < CONSENTS.indexOf(this.consent);
    this.consent = agreed(value);
    if (isLess && !this.removed.signal.aborted) this.tabs.postMessage(this.consent);
    this.supply.admission.refresh();
    this.look();
    if (this.consent === "off") void this.uninstall();
  }

  /** The bytes of media since the page was opened. Those before the viewer joined are not counted. */
  get totals(): Totals {
    return totalsOf(this.supply.viewer, this.supply.plainBytes);
  }

  statistics(): PlayerStatistics {
    const latency = (this.viewer.statistics()?.latencyMs ?? 0) / 1_000;
    return {
      ...this.totals,
      ...placeOf(this.supply.viewer),
      latency,
      buffer: this.screen.buffer / 1_000,
    };
  }

  /** Leaves the tree for good, and unregisters the worker. The player continues from the CDN. */
  async remove(): Promise<void> {
    clearInterval(this.timer);
    this.meter?.close();
    this.supply.admission.leave();
    this.viewer.close();
    this.tabs.close();
    this.removed.abort();
    answerers.delete(this.answerer);
    this.look();
    await this.uninstall();
  }
}
