/**
 * A viewer in a browser. It gives a player access to the media, and runs a relay engine while the
 * viewer consents and the page is open.
 *
 * It does not depend on any player: a player listens to its publications. Only the members of
 * {@link Espalier} are public, and they are documented there.
 */
import { TOO_OLD, isTooOld } from "./compat/baseline.js";
import type { Lag } from "./engine/lag.js";
import { noCounts, type Counters, type Event } from "./engine/types.js";
import type { Espalier } from "./espalier.js";
import type { ObjectKey } from "./media/object.js";
import type { Place } from "./media/place.js";
import type { Descriptor } from "./media/statement.js";
import { pauseAfterRefusal } from "./membership/retry.js";
import { agreed, harmless, mistakeIn, type Consent, type EspalierOptions } from "./options.js";
import { EngineShell } from "./shell/engine_shell.js";
import type { Wanted } from "./shell/session.js";
import { webrtcProblem } from "./shell/webrtc.js";
import type { Statistics } from "./statistics.js";

export class Viewer implements Espalier {
  readonly peer: string;
  private consent: Consent;
  private tracks: readonly string[];
  private parts: boolean;
  private running: EngineShell | undefined;
  private returning: ReturnType<typeof setTimeout> | undefined;
  /** Whether the page has closed the viewer. It then never begins another session. */
  private isClosed = false;
  private isAttached = false;
  private hasPlayer = false;
  /** The player's last download. Without it, a new relay engine would take the CDN for slow, and ask it too early. */
  private measured: Event | undefined;
  /** Whether the page was told that the viewer has joined, and not yet that it has left. */
  private hasJoined = false;
  /** The counters of the sessions that have ended. */
  private readonly past = noCounts();
  /** Bytes that the player has read by itself, and how many of them were reported to nodes. */
  private findings = { markedPerViewer: false, cannotSample: false, equalSegments: 0 };
  private readonly plain = { read: 0, told: 0 };

  private options: EspalierOptions;

  /** In a rehearsal, the node chooses the id `peer`. */
  constructor(options: EspalierOptions, peer = randomPeer()) {
    this.peer = peer;
    const guarded = harmless(options);
    this.options = Object.assign({}, options, guarded, {
      onSession: (problem: string | undefined) => {
        this.isAttached = problem === undefined;
        guarded.onSession?.(problem);
        if (!this.isAttached || this.hasJoined) return;
        this.hasJoined = true;
        guarded.onJoined?.();
      },
    });
    this.consent = agreed(options.consent);
    this.tracks = options.tracks ?? [];
    this.parts = options.parts ?? false;
    if (typeof addEventListener === "function") {
      addEventListener("pagehide", this.hide);
      addEventListener("pageshow", this.comeBack);
    }
    this.start();
  }

  private start(): void {
    if (this.consent === "off" || this.running || this.isClosed) return;
    // Without WebRTC the viewer can neither receive from other viewers nor serve them.
    const problem = mistakeIn(this.options) ?? (isTooOld() ? TOO_OLD : webrtcProblem());
    if (problem !== undefined) this.options.onSession?.(problem);
    else
      this.running = new EngineShell(this.options, this.peer, this.consent, this.wanted, {
        forGood: this.leave,
        forNow: this.pause,
        plain: this.plainSince(),
        findings: () => this.findings,
      });
    if (this.hasPlayer) this.followPlayer();
    if (this.measured) this.running?.handle(this.measured);
  }

  /**
   * Returns a function that counts the bytes that the player reads by itself, for the reports
   * of one session. Each session counts from zero, so its first report includes bytes that
   * were not reported before.
   */
  private plainSince(): () => number {
    const { plain } = this;
    const before = plain.told;
    return () => {
      plain.told = plain.read;
      return plain.read - before;
    };
  }

  private readonly hide = (): void => {
    this.leave("the page was closed or hidden");
  };

  private readonly leave = (reason: string): void => {
    clearTimeout(this.returning);
    this.returning = undefined;
    Object.assign(this.past, this.totals);
    this.running?.close();
    this.running = undefined;
    this.isAttached = false;
    if (!this.hasJoined) return;
    this.hasJoined = false;
    this.options.onLeft?.(reason);
  };

  private readonly pause = (reason: string): void => {
    this.leave(reason);
    const again = pauseAfterRefusal(Math.random());
    this.returning = setTimeout(() => {
      this.askAgain();
    }, again);
    this.options.onTurnedAway?.();
  };

  /** Tries to join at once, if the viewer was turned away and waits for its next attempt. */
  askAgain(): void {
    if (this.returning === undefined) return;
    clearTimeout(this.returning);
    this.returning = undefined;
    this.start();
  }

  private readonly comeBack = (event: PageTransitionEvent): void => {
    // A page that is restored from the browser's back/forward cache has lost its connections.
    if (event.persisted) this.start();
  };

  /** Continues in another channel, with its default tracks. */
  setChannel(channel: string): void {
    this.leave("the page plays another channel");
    [this.options, this.tracks] = [Object.assign({}, this.options, { channel }), []];
    this.start();
  }

  setConsent(value: Consent, reason = "the viewer's consent has changed"): void {
    const consent = agreed(value);
    if (consent === this.consent) return;
    this.consent = consent;
    this.leave(reason);
    this.start();
  }

  want(object: ObjectKey, withinMs?: number): boolean {
    return this.running?.playerWants(object, withinMs) ?? false;
  }

  /**
   * Promises that each request of the player is passed to {@link want} or {@link playerFetches}. The
   * viewer then downloads from the CDN only what the player or other viewers need.
   */
  followPlayer(): void {
    this.hasPlayer = true;
    this.running?.handle({ type: "player", isPresent: true });
  }

  /** Stops receiving an object that the player fetches by itself, unless other viewers need it. */
  playerFetches(object: ObjectKey): void {
    this.running?.handle({ type: "player_fetches", object });
  }

  /** Follows a request that is far behind live or in a recording, until {@link wantTracks} names a track. */
  playerSeeks(place: Place): void {
    this.running?.handle({ type: "player_seeks", place });
  }

  /** Takes a segment that the player has downloaded, and shares it once it is verified. */
  playerLoaded(body: Uint8Array): void {
    this.running?.handle({ type: "player_loaded", body });
  }

  /** Reports the player's own download of a segment: its bytes, and the ms before and after the head. */
  playerMeasured(length: number, latency: number, transfer: number): void {
    this.measured = { type: "player_measured", length, latency, transfer };
    this.running?.handle(this.measured);
  }

  /** The most media that the viewer keeps for a player that is behind live. */
  get memoryBytes(): number {
    return this.running?.memoryBytes ?? 0;
  }

  /** Whether the relay engine is reading an object from the CDN. */
  isFetching(object: ObjectKey): boolean {
    return this.running?.isFetching(object) ?? false;
  }

  /** Whether an object could not be read from the CDN, so that the player may try by itself. */
  isUnreadable(object: ObjectKey): boolean {
    return this.running?.isUnreadable(object) ?? false;
  }

  /**
   * Counts media bytes that the player has read from the CDN by itself, for reports to the node.
   */
  countPlain(bytes: number): void {
    this.plain.read += bytes;
  }

  private get wanted(): Wanted {
    return { tracks: this.tracks, parts: this.parts };
  }

  wantTracks(tracks: readonly string[]): void {
    this.tracks = tracks;
    this.running?.want(this.wanted);
  }

  /** Sets whether to receive segments in parts, where the channel has them. */
  takeParts(parts: boolean): void {
    if (this.parts === parts) return;
    this.parts = parts;
    this.running?.want(this.wanted);
  }

  descriptors(track: number): readonly Descriptor[] {
    return this.running?.media.descriptors(track) ?? [];
  }

  /** Returns how many bytes of an object are held. */
  loaded(object: ObjectKey): number {
    return this.running?.media.loaded(object) ?? 0;
  }

  read(object: ObjectKey): ArrayBuffer | undefined {
    return this.running?.media.read(object);
  }

  /** Returns the verified bytes of an object from the chunk at an offset, up to the first gap. */
  readFrom(object: ObjectKey, offset: number): ArrayBuffer | undefined {
    return this.running?.media.readFrom(object, offset);
  }

  statistics(): Statistics | undefined {
    return this.running?.statistics();
  }

  /** The counters of the {@link statistics}, which are cheap enough to read at each chunk. */
  get counters(): Readonly<Counters> | undefined {
    return this.running?.counters;
  }

  /** The links to other viewers, whose round trips a rehearsal reports. */
  get links(): EngineShell["links"] | undefined {
    return this.running?.links;
  }

  /** Whether the origin or the office's connection is full, so that the node says who may use it. */
  get isCdnRationed(): boolean {
    return this.running?.isCdnRationed ?? false;
  }

  /** Whether the audience has shown that the CDN sends everybody the same video. */
  get isUnmarked(): boolean {
    return this.running?.isUnmarked ?? false;
  }

  /** How late the page's timers are, in ms. */
  get lag(): Pick<Lag, "usual" | "worst"> {
    return this.running?.lag ?? { usual: 0, worst: 0 };
  }

  /** Whether there is a session with a node now. */
  get hasSession(): boolean {
    return this.isAttached;
  }

  /** The counters since the viewer was created, over all of its sessions. */
  get totals(): Readonly<Counters> {
    const totals = { ...this.past };
    if (!this.running) return totals;
    for (const [name, count] of Object.entries(this.running.counters))
      totals[name as keyof Counters] += count;
    return totals;
  }

  /** Sets why the viewer cannot share. The node hears of a change at once, because it may leave. */
  setFindings(markedPerViewer: boolean, cannotSample: boolean, equalSegments = 0): void {
    const before = this.findings;
    this.findings = { markedPerViewer, cannotSample, equalSegments };
    if (before.markedPerViewer !== markedPerViewer || before.cannotSample !== cannotSample)
      this.running?.report();
  }

  close(): void {
    this.isClosed = true;
    if (typeof removeEventListener === "function") {
      removeEventListener("pagehide", this.hide);
      removeEventListener("pageshow", this.comeBack);
    }
    this.leave("the page has closed the viewer");
  }
}

export function randomPeer(): string {
  return [...crypto.getRandomValues(new Uint8Array(8))]
    .map((byte) => (256 + byte).toString(16).slice(1))
    .join("");
}
