/** The shell of {@link Admission}. It has the timer and the calls, and makes no decisions. */
import { Admission, type Watcher } from "../membership/admission.js";
import type { EspalierOptions } from "../options.js";
import { Device } from "../shell/device.js";
import { FIRST_UPLOAD } from "../shell/engine_shell.js";
import { Tokens } from "../shell/tokens.js";
import type { Viewer } from "../viewer.js";
import { Refusal, lookUp, type CheckIn, type Stream } from "./lookup.js";

type Query = Parameters<typeof lookUp>[1];

export class AdmissionClient {
  readonly engine = new Admission();
  /** The rate of the player's last download. */
  downloadBps = 0;
  /** Why the viewer receives nothing from the trees, although it has a session. */
  pause: string | undefined;
  /** What has last made the viewer leave the trees, as in `CheckInRequest.outside`. */
  obstacle: string | undefined;
  #device: Device | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #token: string | undefined;
  /** Counts the failed calls, and so selects the node. */
  #turn = 0;
  #poll: (() => Promise<void>) | undefined;

  constructor(
    private readonly viewer: Pick<Viewer, "peer" | "hasSession" | "isCdnRationed">,
    private readonly options: Pick<
      EspalierOptions,
      "endpoints" | "token" | "uploadBps" | "onAdmission"
    >,
  ) {}

  /**
   * Begins to check in, unless it has. `follow` is called after each call, with the channel if the viewer should
   * join before its first segment.
   */
  async start(
    query: () => Query,
    watcher: () => Watcher,
    follow: (joins?: string | null) => void,
  ): Promise<void> {
    if (this.#poll) return;
    const { engine } = this;
    const device = new Device(() => undefined);
    const poll = async (): Promise<void> => {
      clearTimeout(this.#timer);
      const checkIn = this.#checkIn(watcher(), device);
      if (checkIn) {
        const found = await this.#call(query(), checkIn);
        if (this.#poll !== poll) return;
        follow(engine.answered(found, performance.now()) ? found?.channel : undefined);
        const { origin_full: isFull = false, place = 0 } = engine.verdict ?? {};
        this.options.onAdmission?.({ isNeeded: this.isNeeded, place, isFull });
      }
      clearTimeout(this.#timer);
      if (this.#poll === poll) this.#timer = setTimeout(() => void poll(), engine.pollInterval);
    };
    this.#device = device;
    this.#poll = poll;
    engine.begin(performance.now());
    await poll();
  }

  /** Checks in at once, because the viewer's consent has changed. */
  refresh(): void {
    if (this.engine.isCounted) void this.#poll?.();
  }

  /** Stops, so that the viewer can start with another channel. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#device?.close();
    this.#poll = this.obstacle = undefined;
    this.engine.forgetVerdict();
  }

  #checkIn(watcher: Watcher, device: Device): CheckIn | undefined {
    return this.engine.checkIn({
      ...watcher,
      ...device.profile,
      uploadBps: this.options.uploadBps ?? FIRST_UPLOAD,
      hasSession: this.viewer.hasSession,
      isPaused: !!this.pause,
      obstacle: this.obstacle,
      downloadBps: this.downloadBps,
    });
  }

  async #call(query: Query, checkIn: CheckIn): Promise<Stream | undefined> {
    const { endpoints, token } = this.options;
    const said = { ...query, peer: this.viewer.peer, ...checkIn };
    this.downloadBps = 0;
    try {
      this.#token ??= token && (await new Tokens(token).next());
      return await lookUp(endpoints[this.#turn % endpoints.length] ?? "", said, this.#token);
    } catch (error) {
      // The session explains what is wrong.
      if (error instanceof Refusal) this.#token = undefined;
      else this.#turn += 1;
      return undefined;
    }
  }

  get isNeeded(): boolean {
    return this.engine.isNeeded(performance.now());
  }

  get isNewcomer(): boolean {
    return this.engine.isNewcomer(performance.now());
  }

  /** Whether the player must add no downloads of its own, so that the relay engine alone uses the CDN. */
  get sparesCdn(): boolean {
    return this.viewer.hasSession && (this.isNewcomer || this.viewer.isCdnRationed);
  }
}
