/**
 * Checks in at the origin's budget, and so knows whether the viewer is needed, must wait, or is part of a crowd
 * at a full origin. In such a crowd, its player must not add downloads of its own, and the engine alone decides
 * when to use the CDN. A viewer that gets no answer plays, and shares if it may.
 */
import type { Consent, EspalierOptions } from "../options.js";
import { Tokens } from "../shell/tokens.js";
import type { Viewer } from "../viewer.js";
import { Refusal, lookUp, type Stream, type Verdict } from "./lookup.js";

/** How long a viewer that found the origin full counts as a newcomer, in ms. */
const NEW_MS = 20_000;
/** How long a viewer does without the first answer before it joins, in ms. */
const PATIENCE_MS = 3_000;
/** How often a viewer that need not check in looks whether that has changed, in ms. */
const LOOK_MS = 5_000;

export const NOT_NEEDED = "the origin does not need viewers to share now";

/** What a front end knows of its viewer. */
export interface Visitor {
  readonly consent: Consent;
  /** The media bytes that it has got from the CDN. */
  readonly fromCdn: number;
  /** Whether its player can be held back, and kept at the lowest rendition. */
  readonly isSteered?: boolean;
}

export class AdmissionClient {
  /** Undefined until a node has answered, or failed to. */
  verdict: Verdict | undefined;
  /** The rate of the player's last download. */
  downloadBps = 0;
  /** Why the viewer receives nothing from the trees, although it has a session. */
  pause: string | undefined;
  /** What has last made the viewer leave the trees, as in `CheckInRequest.outside`. */
  obstacle: string | undefined;
  /** What the last check-in has said of that. */
  #outside: string | undefined;
  #newUntil = 0;
  #patientUntil = Infinity;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #token: string | undefined;
  /** Counts the failed calls, and so selects the node. */
  #turn = 0;
  #checkIn: (() => Promise<void>) | undefined;

  constructor(
    private readonly viewer: Pick<Viewer, "peer" | "hasSession" | "isCdnRationed">,
    private readonly options: Pick<
      EspalierOptions,
      "endpoints" | "token" | "uploadBps" | "onAdmission"
    >,
  ) {}

  /**
   * Begins to check in, unless it has. No call is made while `visitor` returns nothing. `follow` is called after
   * each one, with the channel if the viewer should join before its first segment.
   */
  async attend(
    query: () => Parameters<typeof lookUp>[1],
    visitor: () => Visitor | undefined,
    follow: (joins?: string | null) => void,
  ): Promise<void> {
    if (this.#checkIn) return;
    const checkIn = async (): Promise<void> => {
      clearTimeout(this.#timer);
      const [before, who] = [this.verdict, visitor()];
      // A node that counts no others still wants to know when the viewer joins or leaves the trees.
      if (who && (!before || before.again_ms || this.#outside !== this.#whyOutside(who))) {
        const found = await this.#ask(query(), who);
        if (this.#checkIn !== checkIn) return;
        const verdict = (this.verdict = found ?? { ...before, place: 0, lowered: false });
        const { origin_full: isFull = false, place = 0 } = verdict;
        const joins = isFull && !place && who.consent !== "off" && (!before || before.place);
        if (joins) this.#newUntil = performance.now() + NEW_MS;
        follow(joins ? found?.channel : undefined);
        this.options.onAdmission?.({ isNeeded: this.isNeeded, place, isFull });
      }
      clearTimeout(this.#timer);
      const again = this.verdict ? this.verdict.again_ms || LOOK_MS : 1_000;
      this.#timer = setTimeout(() => void checkIn(), again);
    };
    this.#patientUntil = performance.now() + PATIENCE_MS;
    await (this.#checkIn = checkIn)();
  }

  /** Checks in at once, because the viewer's consent has changed. */
  refresh(): void {
    if (this.verdict?.again_ms) void this.#checkIn?.();
  }

  /** Stops, so that the viewer can attend another channel. */
  leave(): void {
    clearTimeout(this.#timer);
    this.#checkIn = this.verdict = this.obstacle = undefined;
  }

  #whyOutside({ consent }: Visitor): string {
    if (this.viewer.hasSession) return "";
    return this.obstacle ?? (consent === "off" ? "no_consent" : "no_session");
  }

  async #ask(query: Parameters<typeof lookUp>[1], who: Visitor): Promise<Stream | undefined> {
    const { viewer, verdict, options, downloadBps } = this;
    const { endpoints, token, uploadBps = 1 } = options;
    this.downloadBps = 0;
    try {
      const uploads = who.consent === "share" && !/Mobi|Android/.test(navigator.userAgent);
      const said = {
        ...query,
        peer: viewer.peer,
        agreed: who.consent !== "off",
        upload_bps: uploads ? uploadBps : 0,
        admitted: !who.isSteered || (!!verdict && !verdict.place),
        place: verdict?.place,
        can_lower: who.isSteered,
        in_tree: viewer.hasSession && !this.pause,
        outside: (this.#outside = this.#whyOutside(who)),
        bytes_from_cdn: who.fromCdn,
        download_bps: downloadBps,
      };
      this.#token ??= token && (await new Tokens(token).next());
      return await lookUp(endpoints[this.#turn % endpoints.length] ?? "", said, this.#token);
    } catch (error) {
      // The session explains what is wrong.
      if (error instanceof Refusal) this.#token = undefined;
      else this.#turn += 1;
      return undefined;
    }
  }

  /** Whether the viewer should share, or be asked to. */
  get isNeeded(): boolean {
    return this.verdict?.needed ?? (!!this.verdict || performance.now() > this.#patientUntil);
  }

  get isWaiting(): boolean {
    return !!this.verdict?.place;
  }

  get isNewcomer(): boolean {
    return performance.now() < this.#newUntil;
  }

  get sparesCdn(): boolean {
    return this.viewer.hasSession && (this.isNewcomer || this.viewer.isCdnRationed);
  }
}
