/** A viewer whose consent the script asks for. The answer holds for all pages and tabs of the site. */
import { listen } from "../compat/signals.js";
import { NOT_NEEDED } from "../membership/obstacle.js";
import type { Consent } from "../options.js";
import { isAdmitted } from "../players/meter.js";
import { AnyPlayer, type AnyPlayerOptions } from "./index.js";
import { Question, type QuestionOptions } from "./question.js";

const KEPT = "espalier-consent";
/** How often a node is asked whether it would admit a viewer that has not answered, in ms. */
const ADMISSION_MS = 60_000;

export class AskedViewer extends AnyPlayer {
  private readonly question: Question;
  private isAnswered = kept() !== undefined;
  /** Why an answer would change nothing. */
  private refusal: string | undefined = "no node has answered yet";
  private checkedAt = -Infinity;

  constructor(options: AnyPlayerOptions & QuestionOptions) {
    super({ ...options, consent: kept() ?? "off" });
    this.question = new Question(options, (consent) => {
      this.isAnswered = true;
      if (consent) this.setConsent(consent);
      else this.look();
    });
    const follow = (event: StorageEvent | PageTransitionEvent): void => {
      if ("key" in event ? event.key !== KEPT && event.key !== null : !event.persisted) return;
      this.isAnswered ||= kept() !== undefined;
      super.setConsent(kept() ?? "off");
    };
    for (const type of ["storage", "pageshow"] as const)
      listen(window, type, follow as EventListener, this.removed.signal);
  }

  protected override look(): void {
    super.look();
    const mayAsk =
      !this.isAnswered && this.obstacle === undefined && this.supply.admission.isNeeded;
    if (mayAsk && performance.now() > this.checkedAt + ADMISSION_MS) void this.checkAdmission();
    const asks = mayAsk && this.refusal === undefined;
    this.question.show(this.isInTree ? "sharing" : asks ? "question" : undefined, this.screen.live);
  }

  /** The question needs the node's answer too. */
  protected override get isKnown(): boolean {
    return super.isKnown || (!this.isAnswered && !!this.screen.live);
  }

  private async checkAdmission(): Promise<void> {
    this.checkedAt = performance.now();
    this.refusal = await isAdmitted(this.target, this.viewer.peer).then(
      (is) => (is ? undefined : "the channel's rollout or experiment does not include this viewer"),
      (error: unknown) => {
        const reason = error instanceof Error ? error.message : String(error);
        if (reason !== this.refusal) console.warn(`Espalier does not ask the viewer: ${reason}`);
        return reason;
      },
    );
    this.look();
  }

  protected override get withoutConsent(): string {
    if (this.isAnswered) return super.withoutConsent;
    return this.supply.admission.engine.verdict?.needed === false
      ? NOT_NEEDED
      : (this.refusal ?? "the viewer has not answered the question");
  }

  override setConsent(consent: Consent): void {
    this.isAnswered = true;
    try {
      localStorage.setItem(KEPT, consent);
    } catch {
      // The viewer is asked again next time.
    }
    super.setConsent(consent);
  }
}

/** Returns the viewer's earlier answer. */
function kept(): Consent | undefined {
  try {
    const value = localStorage.getItem(KEPT);
    return value === "share" || value === "receive" || value === "off" ? value : undefined;
  } catch {
    // The browser may forbid storage.
    return undefined;
  }
}
