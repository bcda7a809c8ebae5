/**
 * `@espalier/client/any-player` lets any player that reads segments with `fetch` or `XMLHttpRequest`
 * play from the tree. Playlists, MPDs, keys and licences are not touched.
 */
import { isTooOld } from "../compat/baseline.js";
import { listen } from "../compat/signals.js";
import type { Espalier } from "../espalier.js";
import { mayCall } from "../membership/admission.js";
import { ScriptMembership, type Finding, type Scene } from "../membership/script_membership.js";
import { agreed, mistakeIn, warnings, type Consent, type EspalierOptions } from "../options.js";
import { placeOf, totalsOf, type PlayerStatistics, type Totals } from "../players/figures.js";
import { Meter, type PlayerState } from "../players/meter.js";
import type { Supply } from "../players/supply.js";
import { bystander } from "./bystander.js";
import { ChannelFinder } from "./channel_finder.js";
import { Downloads } from "./downloads.js";
import { Installation } from "./installation.js";
import { Intake } from "./intake.js";
import { Measures } from "./measures.js";
import type { Reply } from "./messages.js";
import { answerers, wrapRequests, type Answerer } from "./page_requests.js";
import { Recordings } from "./recordings.js";
import { MANIFEST, Screen, streamAddress } from "./screen.js";
import { MEDIA_NAME, traffic } from "./traffic.js";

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
  private readonly explained = new Set<string>();
  private consent!: Consent;
  private readonly measures = new Measures(this.screen, this.removed.signal);
  private readonly downloads = new Downloads(this.removed.signal);
  private readonly membership!: ScriptMembership;
  /** The channel, once it is known. */
  private channel: string | undefined;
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
        if (!this.screen.live) this.checkIn(url.replace(/[?#].*/, ""));
      }
      if (MEDIA_NAME.test(url)) this.downloads.began(url);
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
    const { proxy, admission } = this.supply;
    this.membership = new ScriptMembership(proxy.participation, admission.engine);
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
    const { screen, supply } = this;
    screen.look(this.loadsMedia && !this.removed.signal.aborted);
    this.measures.look(supply.plainBytes, this.installation.isAnswering);
    if (screen.live && !this.mistake) this.finder?.look(screen.since, supply.viewer.hasSession);
    void this.checkRecording();
    this.meter?.follow(this.finder?.problem ? undefined : screen.live);
    const decision = this.membership.poll(this.scene, performance.now());
    this.obstacle = decision.finding && this.textOf(decision.finding);
    if (decision.beginsPlaying) {
      this.options.onPlaying?.();
      // The page may have changed the consent.
      this.look();
      return;
    }
    if (decision.finding) this.explain(decision.finding);
    if (decision.checksIn) this.checkIn();
    this.viewer.setConsent(decision.finding ? "off" : this.consent, this.obstacle);
    if (decision.needsWorker) this.useWorker();
    if (this.usesWorker) this.installation.tell(this.intake.places);
  }

  private get scene(): Scene {
    const { live, since, isNative, left } = this.screen;
    const { proxy, origin } = this.supply;
    return {
      consent: this.consent,
      mistake: this.mistake,
      streamSince: live && since,
      isNative,
      isPaused: !!live?.paused,
      distance: left,
      quietSince: this.downloads.quietSince,
      channelProblem: this.finder?.problem,
      isInTree: this.isInTree,
      isWatermarked: proxy.has("staysOut"),
      lacksRanges: proxy.has("lacksRanges"),
      hasOwnWorker: !!this.options.worker,
      lastUrl: proxy.lastUrl,
      channel: this.target.channel,
      origin,
    };
  }

  /** Why the viewer can never take part. */
  private get mistake(): string | undefined {
    return this.removed.signal.aborted ? "the page has removed it" : mistakeIn(this.target);
  }

  private async checkRecording(): Promise<void> {
    const { recording } = this.screen;
    // Without consent, a node does not learn what else the page plays.
    const mayAsk = this.consent !== "off" || (!this.finder && this.meter !== undefined);
    if (!recording || !mayAsk || this.mistake) return;
    if (!(await this.recordings.confirms(recording))) return;
    this.screen.choice.confirmed = recording;
    this.look();
  }

  /** Whether the page has a player. The browser lists requests that the wrappers do not see. */
  private get loadsMedia(): boolean {
    return traffic.fromNetwork > 0 || streamAddress() !== undefined;
  }

  /** Begins to check in. Until the channel is known, a playlist's URL stands for it. */
  private checkIn(source = ""): void {
    if (!mayCall({ consent: this.consent, isKnown: this.isKnown }) || this.mistake) return;
    void this.supply.admission.start(
      () => (this.channel ? { channel: this.channel } : { source }),
      () => ({
        ...this.state(),
        isKnown: this.isKnown,
        isWatching: this.screen.live?.paused === false || this.screen.isNative,
      }),
      (joins) => {
        if (joins && !this.options.channel) this.found(joins);
        this.look();
      },
    );
  }

  /** Whether a node may learn of the viewer without consent, because it is measured anyway. */
  protected get isKnown(): boolean {
    return !!this.meter && !!this.channel;
  }

  private useWorker(): void {
    if (this.usesWorker) return;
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
    if (!this.supply.admission.isNewcomer) this.supply.admission.stop();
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

  /** Only a page that has tried a service worker may ask the browser about it. */
  private textOf({ counted, why }: Finding): string {
    if (counted !== "no_worker") return why;
    return `${why}; for the latter, ${this.workerProblem ?? this.installation.silence}`;
  }

  /** Tells the page's developer and the node, once for each cause. */
  private explain(finding: Finding): void {
    const { counted } = finding;
    if (!counted) return;
    this.supply.admission.obstacle = counted;
    if (this.explained.has(counted)) return;
    this.explained.add(counted);
    console.warn(`Espalier takes no part in this page's playback: ${this.textOf(finding)}.`);
    const [node] = this.options.endpoints;
    const init: RequestInit = { method: "POST", mode: "no-cors", credentials: "omit" };
    fetch(`${node?.replace(/\/+$/, "")}/bystanders/${counted}`, init).catch(() => undefined);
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
    this.supply.admission.stop();
    this.viewer.close();
    this.tabs.close();
    this.removed.abort();
    answerers.delete(this.answerer);
    this.look();
    await this.uninstall();
  }
}
