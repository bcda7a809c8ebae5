/**
 * The shell of one relay engine. It translates inputs into events for the engine, and executes the
 * engine's commands. It lives as long as the viewer's session.
 */
import { reportUncaught } from "../compat/errors.js";
import { DEAD_AFTER } from "../constants/core/liveness.js";
import type { Lag } from "../engine/lag.js";
import { LEAST_HOLD_BACK } from "../engine/timing.js";
import { RelayEngine } from "../engine/relay_engine.js";
import { sourceState } from "../engine/reports.js";
import { spanOf } from "../engine/shift.js";
import {
  browserConfig,
  type Command,
  type Counters,
  type Event,
  type Publication,
  type Role,
} from "../engine/types.js";
import type { NodeMessage } from "../gen/espalier/v1/peer_pb.js";
import { isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import type { Place } from "../media/place.js";
import type { Consent, EspalierOptions } from "../options.js";
import type { Statistics } from "../statistics.js";
import { clientKind, isIos } from "./browser.js";
import { Clock } from "./clock.js";
import { Device } from "./device.js";
import { Feed } from "./feed.js";
import { Fetcher } from "./fetcher.js";
import { Links } from "./links.js";
import { Media } from "./media.js";
import { Session, type Wanted } from "./session.js";
import { FEED, Signatures } from "./signatures.js";
import { assignmentEvent, commandToWire, welcomeEvent } from "./translate.js";

/** The upload in bit/s that a viewer offers before its line is known. */
export const FIRST_UPLOAD = 3_000_000;

export class EngineShell {
  /** Vue wraps only plain objects in proxies, through which private members cannot be read. */
  readonly [Symbol.toStringTag] = "EngineShell";
  readonly media: Media;
  /** Whether the audience has shown that the CDN sends everybody the same video. */
  isUnmarked = false;
  readonly #engine: RelayEngine;
  readonly #session: Session;
  readonly #links: Links;
  readonly #feed: Feed;
  readonly #fetcher: Fetcher;
  readonly #signatures = new Signatures(
    () => this.#engine.keys,
    (event) => {
      this.handle(event);
      // The planner chooses the suppliers by the position.
      if (event.type === "feed" && event.event.type === "located") this.report();
    },
    (reason) => {
      if (!this.#closed) this.#turnedAway(reason);
    },
  );
  #started = performance.now();
  /** The time of the last event on the wall clock. */
  #handledAt: number | undefined;
  readonly #uploadBps: number;
  readonly #device = new Device(() => {
    if (!this.#closed) this.#session.describe(this.#device.profile);
  });
  readonly #clock = new Clock(() => {
    this.handle({ type: "timeout" });
  });
  #reports: ReturnType<typeof setInterval> | undefined;
  /** The time until the first complete segment, in ms, or 0 if there is none yet. */
  #joinMs = 0;
  /** Resolves when the engine has got all hashes that it has asked for so far, in order. */
  #hashed = Promise.resolve();
  #closed = false;
  #draining = false;

  constructor(
    private readonly options: EspalierOptions,
    peer: string,
    consent: Consent,
    wanted: Wanted,
    private readonly end: {
      readonly forGood: (reason: string) => void;
      readonly forNow: (reason: string) => void;
      readonly plain: () => number;
      /** Returns what the viewer has found out about its CDN. */
      readonly findings: () => {
        markedPerViewer: boolean;
        cannotSample: boolean;
        equalSegments: number;
      };
    },
  ) {
    // Pages on iOS do not serve others, because it has not been measured what they can serve.
    const shares = consent === "share" && !isIos(navigator);
    const role: Role = shares ? "contributor" : "consumer";
    this.#uploadBps = shares ? (options.uploadBps ?? FIRST_UPLOAD) : 0;
    const { endpoints, channel, token, measure: measured } = options;
    const { profile } = this.#device;
    const uploadIsLimited = options.uploadBps !== undefined;
    const config = browserConfig(peer, channel, profile.mobile);
    this.#engine = new RelayEngine({
      ...config,
      role,
      uploadIsLimited,
      ignoresUnread: !options.unread,
      // Pages without TLS have no WebCrypto.
      hashesAside: "subtle" in crypto,
      leastHoldBack: LEAST_HOLD_BACK,
    });
    this.#engine.wanted = wanted.tracks;
    this.media = new Media(this.#engine);
    this.#links = new Links(
      peer,
      (event) => {
        this.#signatures.pass(event);
      },
      (signal) => {
        this.#session.say({ case: "signal", value: signal });
      },
    );
    this.#fetcher = new Fetcher(
      (id, update) => {
        const tell = (): void => {
          this.handle({ type: "fetch", id, update });
        };
        if (update.type === "end" || update.type === "failed") void this.#hashed.then(tell);
        else tell();
      },
      options.resolve ?? ((uri) => uri),
      options.request ?? ((uri, init) => fetch(uri, init)),
    );
    this.#session = new Session(
      {
        endpoints,
        token,
        peer,
        channel,
        role,
        uploadBps: this.#uploadBps,
        wanted,
        profile,
        measured,
      },
      {
        held: () => ({ generation: this.#engine.generation, edges: this.#engine.held() }),
        message: (message) => {
          this.#onMessage(message);
        },
        state: (problem) => {
          if (problem !== undefined) this.handle({ type: "session_lost" });
          options.onSession?.(problem);
        },
        turnedAway: (problem) => {
          this.#turnedAway(problem);
        },
      },
    );
    this.#feed = new Feed(
      this.#session,
      channel,
      (event) => {
        this.#signatures.pass({ type: "feed", event });
      },
      options.unread,
    );
  }

  /** Leaves the tree for some minutes. */
  #turnedAway(problem: string): void {
    this.end.forNow(problem);
    this.options.onSession?.(problem);
  }

  #now(): number {
    return performance.now() - this.#started;
  }

  handle(event: Event): void {
    if (this.#closed) return;
    this.#noticeSleep();
    this.media.refresh();
    this.#engine.overload.lag.isThrottled = this.#clock.isThrottled;
    this.#engine.handle(event, this.#now());
    this.#drain();
  }

  /** After a sleep, the node's streams may look open, but TCP can take many seconds to resume them. */
  #noticeSleep(): void {
    const now = Date.now();
    const passed = now - (this.#handledAt ?? now);
    this.#handledAt = now;
    if (passed < DEAD_AFTER || this.#clock.isThrottled) return;
    // On some systems, `performance.now()` stands still during a sleep.
    this.#started -= Math.max(0, this.#engine.now + passed - this.#now());
    this.#session.renew();
    this.#feed.close();
    if (this.#engine.feed.wanted) this.#feed.open();
  }

  #drain(): void {
    // A command can cause new events while it is executed. The loop below also executes the
    // commands that follow from these events, in order.
    if (this.#draining) return;
    this.#draining = true;
    for (let command = this.#next(); command; command = this.#next())
      try {
        this.#execute(command);
      } catch (error) {
        // A command that fails does not stop the others.
        reportUncaught(error);
      }
    this.#draining = false;
    if (!this.#closed) this.#clock.set(Math.max(0, this.#engine.timeout() - this.#now()));
  }

  /**
   * Returns the next command. There is none after a callback of the page has closed the viewer. The player
   * may work for 20 ms on a publication, so pings and data leave first.
   */
  #next(): Command | undefined {
    const { commands } = this.#engine;
    const first = commands.findIndex(({ type }) => type !== "publish");
    const sends = commands[first]?.type.startsWith("send_");
    return this.#closed ? undefined : commands.splice(sends ? first : 0, 1)[0];
  }

  #execute(command: Command): void {
    switch (command.type) {
      case "connect":
        this.#signatures.forget(command.peer);
        this.#links.connect(command.peer, command.side);
        break;
      case "add_connections":
        this.#links.addConnections(command.peer);
        break;
      case "disconnect":
        this.#signatures.forget(command.peer);
        this.#links.disconnect(command.peer);
        break;
      case "send_frame":
        this.#links.frame(command.peer, command.bytes);
        break;
      case "send_ping":
        this.#links.ping(command.peer, command.bytes);
        break;
      case "fetch":
        this.#fetcher.start(command.id, command.uri, command.range, command.object);
        break;
      case "cancel_fetch":
        this.#fetcher.cancel(command.id);
        break;
      case "hash":
        this.#hash(command.bytes);
        break;
      case "open_feed":
        this.#feed.open();
        break;
      case "move_feed":
        this.#moveFeed(command.places);
        break;
      case "close_feed":
        this.#feed.timeShift = undefined;
        this.#feed.close();
        break;
      case "publish":
        this.#notice(command.publication);
        this.options.onPublication?.(command.publication);
        break;
      case "report_link":
        this.options.onLink?.(command);
        this.#tellNode(command);
        break;
      case "report_source":
        this.options.onSource?.(command);
        this.#tellNode(command);
        break;
      default:
        this.#tellNode(command);
    }
  }

  #hash(bytes: Uint8Array): void {
    const digest = crypto.subtle.digest("SHA-256", bytes as Uint8Array<ArrayBuffer>).then(
      (hash) => new Uint8Array(hash),
      () => undefined,
    );
    const tell = async (): Promise<void> => {
      this.handle({ type: "hashed", bytes, hash: await digest });
    };
    this.#hashed = this.#hashed.then(tell).catch(reportUncaught);
  }

  #moveFeed(to: readonly Place[]): void {
    const places = to.map((it) => ({ ...it, offset: BigInt(it.offset || 0) }));
    this.#feed.close();
    this.#signatures.forget(FEED);
    this.#feed.timeShift = { places, viewer: BigInt(`0x${this.#engine.config.peer}`) };
    this.#feed.open();
  }

  #tellNode(command: Command): void {
    const kind = commandToWire(command);
    if (kind) this.#session.say(kind);
  }

  #notice(publication: Publication): void {
    if (publication.type === "header" && publication.header.type === "master")
      this.#fetcher.tracks = publication.header.tracks;
    if (publication.type === "complete" && isPlayed(publication.object))
      this.#joinMs ||= Math.ceil(this.#now());
  }

  #onMessage(message: NodeMessage): void {
    const { kind } = message;
    if (kind.case === "welcome") {
      const { stunUris, stunHost, stunPorts, reportIntervalMs } = kind.value;
      const page = globalThis.location as Location | undefined;
      const host = stunHost || new URL(this.#session.endpoint, page?.href).hostname;
      const urls = [...stunUris, ...stunPorts.slice(0, 1).map((port) => `stun:${host}:${port}`)];
      const named = urls.length > 0 ? [{ urls }] : [];
      this.#links.iceServers = [...(this.options.iceServers ?? []), ...named];
      void this.#device.observeLine(host, stunPorts);
      clearInterval(this.#reports);
      this.#reports = setInterval(
        () => {
          this.report();
        },
        Math.max(1_000, reportIntervalMs),
      );
      this.handle(welcomeEvent(kind.value, this.#signatures.verify));
      if (kind.value.originUri) this.options.onOrigin?.(kind.value.originUri);
      this.options.onAddressParts?.(kind.value.viewerAddressParts);
      // The node answers the first report with the suppliers, and with what the audience has proved.
      this.report();
    } else if (kind.case === "assignment") {
      this.isUnmarked = kind.value.mesh?.isUnmarked ?? false;
      const event = assignmentEvent(kind.value, this.#uploadBps);
      if (event) this.handle(event);
    } else if (kind.case === "signal") {
      this.#links.signal(kind.value);
    } else if (kind.case === "notice" && kind.value.kind.case === "channelDeleted") {
      const problem = "the channel was deleted";
      this.end.forGood(problem);
      this.options.onSession?.(problem);
    }
  }

  report(): void {
    const { counters } = this.#engine;
    const { buffer, stalls, stalledMs } = this.#engine.playout(this.#now());
    this.#session.say({
      case: "report",
      value: {
        bytesFromCdn: BigInt(counters.bytesFromCdn + this.end.plain()),
        bytesFromPeers: BigInt(counters.bytesFromPeers),
        bytesToPeers: BigInt(counters.bytesToPeers),
        bufferMs: Math.round(buffer),
        latencyMs: Math.round(this.#latency),
        stalls,
        stallMs: Math.round(stalledMs),
        cdnOverrunBytes: BigInt(counters.cdnOverrunBytes),
        originMismatches: counters.originMismatches,
        backloggedMs: BigInt(Math.round(this.#links.backlog.ms)),
        backloggedBytes: BigInt(this.#links.backlog.bytes),
        joinMs: this.#joinMs,
        downloadBps: BigInt(Math.round(this.#fetcher.fastestBps)),
        client: clientKind(navigator.userAgent),
        uploadBps: BigInt(this.#engine.spareBps),
        cdnIgnoresRanges: this.#engine.ignoresRanges,
        pulls: true,
        bytesPulled: BigInt(this.#engine.counters.bytesFromStandby),
        cdnBps: BigInt(this.#engine.cdnSpeed.currentBps(this.#now())),
        ...this.end.findings(),
        isShifted: this.#engine.isShifted,
        span: spanOf(this.#engine),
      },
    });
  }

  /** How far behind live the player is, in ms. The engine's model does not see seeks and pauses. */
  get #latency(): number {
    const told = this.options.latencyMs?.() ?? 0;
    return told > 0 && told < 1e9 ? told : this.#engine.playout(this.#now()).latency;
  }

  get memoryBytes(): number {
    return this.#engine.config.ringBytes * 2;
  }

  get isCdnRationed(): boolean {
    return this.#engine.mesh.cdn !== "open";
  }

  get links(): RelayEngine["links"] {
    return this.#engine.links;
  }

  get lag(): Lag {
    return this.#engine.overload.lag;
  }

  get counters(): Counters {
    return this.#engine.counters;
  }

  want(wanted: Wanted): void {
    this.#session.want(wanted);
    this.handle({ type: "tracks_wanted", tracks: wanted.tracks });
  }

  playerWants(object: ObjectKey, within?: number): boolean {
    this.handle({ type: "player_wants", object, within });
    return this.#engine.ring.get(object) !== undefined;
  }

  isFetching(key: ObjectKey): boolean {
    return [...this.#engine.fetches.values()].some(({ object }) => sameKey(object, key));
  }

  isUnreadable(key: ObjectKey): boolean {
    const object = this.#engine.ring.get(key);
    return object !== undefined && (object.status === "lost" || object.failedFetches > 0);
  }

  statistics(): Statistics {
    return {
      ...this.#engine.counters,
      scheduledCdnBytes: { ...this.#engine.cdnBytesByReason },
      sources: (this.#engine.isShifted ? [] : this.#engine.played).flatMap((track) =>
        track.stripes.map((stripe, number) => ({
          track: track.name,
          stripe: number,
          source: sourceState(this.#engine, track, stripe).source,
          depth: stripe.depth,
        })),
      ),
      children: [...this.#engine.children],
      linksOpened: this.#links.openedCount,
      linksFailed: this.#links.failedCount,
      nat: this.#device.profile.nat,
      bufferMs: this.#engine.playout(this.#now()).buffer,
      latencyMs: this.#latency,
      uploadBps: this.#engine.spareBps,
      ringBytes: this.#engine.ring.bytes,
    };
  }

  close(): void {
    this.#closed = true;
    this.#clock.close();
    this.#device.close();
    clearInterval(this.#reports);
    this.#feed.close();
    this.#fetcher.close();
    this.#links.close();
    this.#session.close();
  }
}
