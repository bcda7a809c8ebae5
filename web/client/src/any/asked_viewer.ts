/** A viewer whose consent the script asks for. The answer holds for all pages and tabs of the site. */
import { listen } from "../compat/signals.js";
import { Asking } from "../membership/asking.js";
import { NOT_NEEDED } from "../membership/obstacle.js";
import type { Consent } from "../options.js";
import { isAdmitted } from "../players/meter.js";
import { AnyPlayer, type AnyPlayerOptions } from "./index.js";
import { Question, type QuestionOptions } from "./question.js";

const KEPT = "espalier-consent";

export class AskedViewer extends AnyPlayer {
  private readonly question: Question;
  private readonly asking = new Asking(kept() !== undefined);

  constructor(options: AnyPlayerOptions & QuestionOptions) {
    super({ ...options, consent: kept() ?? "off" });
    this.question = new Question(options, (consent) => {
      this.asking.isAnswered = true;
      if (consent) this.setConsent(consent);
      else this.look();
    });
    const follow = (event: StorageEvent | PageTransitionEvent): void => {
      if ("key" in event ? event.key !== KEPT && event.key !== null : !event.persisted) return;
      this.asking.isAnswered ||= kept() !== undefined;
      super.setConsent(kept() ?? "off");
    };
    for (const type of ["storage", "pageshow"] as const)
      listen(window, type, follow as EventListener, this.removed.signal);
  }

  protected override look(): void {
    super.look();
    const couldJoin = this.obstacle === undefined && this.supply.admission.isNeeded;
    const { checks, asks } = this.asking.poll(couldJoin, performance.now());
    if (checks) void this.checkAdmission();
    this.question.show(this.isInTree ? "sharing" : asks ? "question" : undefined, this.screen.live);
  }

  /** The question needs the node's answer too. */
  protected override get isKnown(): boolean {
    return super.isKnown || (!this.asking.isAnswered && !!this.screen.live);
  }

  private async checkAdmission(): Promise<void> {
    this.asking.refusal = await isAdmitted(this.target, this.viewer.peer).then(
      (is) => (is ? undefined : "the channel's rollout or experiment does not include this viewer"),
      (error: unknown) => {
        const reason = error instanceof Error ? error.message : String(error);
        if (reason !== this.asking.refusal)
          console.warn(`Espalier does not ask the viewer: ${reason}`);
        return reason;
      },
    );
    this.look();
  }

  protected override get withoutConsent(): string {
    if (this.asking.isAnswered) return super.withoutConsent;
    return this.supply.admission.engine.verdict?.needed === false
      ? NOT_NEEDED
      : (this.asking.refusal ?? "the viewer has not answered the question");
  }

  override setConsent(consent: Consent): void {
    this.asking.isAnswered = true;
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
