/**
 * Tells the nodes once a minute what a viewer has watched, whether or not it is in a tree.
 *
 * No measurement is sent twice, so that none is recorded twice. They wait until a node has answered an
 * empty call, and are dropped if the call with them fails all the same.
 */
import { timeout } from "../compat/signals.js";
import {
  MeasurementService,
  type Measurement,
  type PlaybackTotals,
} from "../gen/espalier/v1/measurement_pb.js";
import type { Consent, EspalierOptions } from "../options.js";
import { clientKind } from "../shell/browser.js";
import { Device } from "../shell/device.js";
import { CallError, Status, call } from "../shell/grpc_web.js";
import { problemOf } from "../shell/session.js";
import { Tokens } from "../shell/tokens.js";
import { profileToWire } from "../shell/translate.js";
import type { Viewer } from "../viewer.js";
import type { Totals } from "./figures.js";
import { Playback } from "./playback.js";

const MINUTE_MS = 60_000;
/** When a node is first called, in ms. The last call of a page cannot wait for a token. */
const FIRST_CALL_MS = 2_000;
const ANSWER_MS = 10_000;
/** How many measurements wait for a node. */
const MAX_WAITING = 60;

/** What a player knows now. Rates are in bit/s; 0 stands for unknown. */
export interface PlayerState extends Omit<Totals, "corruptChunks"> {
  readonly consent: Consent;
  /** The parts of the totals that arrived behind live or in a recording. */
  readonly shiftedFromCdn?: number;
  readonly shiftedFromPeers?: number;
  /** The height of the picture in pixels. */
  readonly height: number;
  readonly bitrate: number;
  readonly download: number;
  readonly latencyMs: number;
  /** Whether `fromCdn` is an estimate. */
  readonly estimated: boolean;
  /** For an element that was found when it already played. */
  readonly firstFrameMs?: number;
}

/** One viewing, from the first wish to play until the page is closed. */
interface Viewing {
  readonly began: number;
  /** The player's state at the beginning. */
  readonly first: PlayerState | undefined;
  before: PlaybackTotals | undefined;
}

export class Meter {
  private playback = new Playback();
  #element: HTMLMediaElement | undefined;
  private viewing: Viewing | undefined;
  /** The state at the end of the last viewing. */
  #last: PlayerState | undefined;
  #waiting: { readonly measurement: Measurement; readonly at: number }[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** Made with the first call, because a server may render the page without a browser. */
  #device: Device | undefined;
  readonly #tokens: Tokens;
  #token: string | undefined;
  /** Counts the failed calls, and so selects the node. */
  #turn: number;
  #isClosed = false;

  constructor(
    private readonly options: Pick<EspalierOptions, "endpoints" | "channel" | "token">,
    private readonly viewer: Pick<Viewer, "peer" | "hasSession" | "statistics" | "askAgain">,
    private readonly player: string,
    private readonly state: () => PlayerState,
  ) {
    this.#tokens = new Tokens(options.token);
    this.#turn = Math.floor(Math.random() * options.endpoints.length);
    if (typeof addEventListener !== "function") return;
    addEventListener("pagehide", this.#end);
    addEventListener("pageshow", this.#begin);
  }

  /** Sets the element on which the channel plays. */
  follow(element: HTMLMediaElement | undefined): void {
    if (element === this.#element || this.#isClosed) return;
    this.#element?.removeEventListener("play", this.#begin);
    element?.addEventListener("play", this.#begin);
    this.#element = element;
    this.#begin();
  }

  readonly #begin = (): void => {
    this.playback.follow(this.#element);
    this.playback.update();
    if (this.viewing || !this.playback.hasBegun) return;
    this.viewing = { began: performance.now(), first: this.#last, before: undefined };
    this.#timer = setTimeout(() => {
      this.#timer = setTimeout(this.#tick, MINUTE_MS - FIRST_CALL_MS);
      void this.#findNode();
    }, FIRST_CALL_MS);
  };

  readonly #tick = (): void => {
    this.#timer = setTimeout(this.#tick, MINUTE_MS);
    if (this.#measure(false)) void this.#findNode();
  };

  readonly #end = (): void => {
    clearTimeout(this.#timer);
    // A page that is being closed has time for one call.
    if (this.#measure(true)) void this.#send();
    this.playback.follow(undefined);
    [this.playback, this.viewing] = [new Playback(), undefined];
  };

  /** Adds a measurement, unless nothing has happened in its minute. */
  #measure(last: boolean): boolean {
    const { viewing, playback, viewer } = this;
    if (!viewing) return false;
    playback.update();
    const [state, at] = [this.state(), performance.now()];
    const bytes = (name: `${"from" | "shiftedFrom"}${"Cdn" | "Peers"}` | "toPeers"): bigint =>
      whole((state[name] ?? 0) - (viewing.first?.[name] ?? 0));
    const after: PlaybackTotals = {
      ageMs: whole(at - viewing.began),
      watchedMs: whole(playback.watchedMs),
      firstFrameMs: whole(state.firstFrameMs ?? playback.firstFrameMs),
      stalls: whole(playback.stalls),
      stallMs: whole(playback.stallMs),
      bytesFromCdn: bytes("fromCdn"),
      bytesFromPeers: bytes("fromPeers"),
      bytesToPeers: bytes("toPeers"),
      shiftedBytesFromCdn: bytes("shiftedFromCdn"),
      shiftedBytesFromPeers: bytes("shiftedFromPeers"),
    };
    const { before } = viewing;
    [viewing.before, this.#last] = [after, state];
    const names = Object.keys(after) as (keyof PlaybackTotals)[];
    if (!last && names.every((name) => name === "ageMs" || after[name] === before?.[name]))
      return false;
    const tree = viewer.statistics();
    const measurement: Measurement = {
      ...{ agoMs: 0, before, after, last, consent: state.consent, estimated: state.estimated },
      inTree: viewer.hasSession,
      rendition: state.height > 0 ? `${state.height}p` : "",
      bitrateBps: whole(state.bitrate),
      latencyMs: Number(whole(Math.min(state.latencyMs, 1e9))),
      downloadBps: whole(state.download),
      uploadBps: whole(tree?.children.length ? tree.uploadBps : 0),
    };
    this.#waiting = [...this.#waiting.slice(1 - MAX_WAITING), { measurement, at }];
    return true;
  }

  get #endpoint(): string {
    const { endpoints } = this.options;
    return endpoints[this.#turn % endpoints.length] ?? "";
  }

  /** Sends what waits to the first node that answers. */
  async #findNode(): Promise<void> {
    for (let left = this.options.endpoints.length; left > 0; left--, this.#turn++) {
      const signal = timeout(ANSWER_MS);
      const asked = call(this.#endpoint, MeasurementService.measure, {}, { signal });
      if (await asked.catch(() => undefined)) return this.#send();
    }
  }

  async #send(): Promise<void> {
    const { viewer, player, options } = this;
    try {
      const client = clientKind(navigator.userAgent);
      const profile = profileToWire((this.#device ??= new Device(() => undefined)).profile);
      const token = (this.#token ??= await this.#tokens.next());
      const measurements = this.#waiting.splice(0).map(({ measurement, at }) => ({
        ...measurement,
        agoMs: Math.round(performance.now() - at),
      }));
      const { recording, admitted } = await call(
        this.#endpoint,
        MeasurementService.measure,
        { channel: options.channel, peer: viewer.peer, player, client, profile, measurements },
        { token, keepalive: true, signal: timeout(ANSWER_MS) },
      );
      if (admitted) viewer.askAgain();
      if (recording) return;
      this.viewing = undefined;
      this.close();
    } catch (error) {
      if (error instanceof CallError && error.status === Status.unauthenticated)
        this.#token = undefined;
    }
  }

  /** Sends the last measurement, and stops. */
  close(): void {
    this.#isClosed = true;
    this.#element?.removeEventListener("play", this.#begin);
    this.#end();
    this.#device?.close();
    if (typeof removeEventListener !== "function") return;
    removeEventListener("pagehide", this.#end);
    removeEventListener("pageshow", this.#begin);
  }
}

/** Asks the nodes whether the channel would let a viewer into its trees. Nothing is recorded. */
export async function isAdmitted(
  { endpoints, channel, token: source }: Pick<EspalierOptions, "endpoints" | "channel" | "token">,
  peer: string,
): Promise<boolean> {
  const token = await new Tokens(source).next();
  let problem = "";
  for (const endpoint of endpoints)
    try {
      const signal = timeout(ANSWER_MS);
      return (
        await call(endpoint, MeasurementService.measure, { channel, peer }, { token, signal })
      ).admitted;
    } catch (error) {
      problem = problemOf(endpoint, error, false);
    }
  throw new Error(problem);
}

const whole = (value: number): bigint =>
  BigInt(Number.isFinite(value) ? Math.max(0, Math.round(value)) : 0);
