/**
 * Decides when the script asks for consent: only if an answer would change something. Pure; times are in ms.
 */

/** How often a node is asked whether it would admit a viewer that has not answered. */
const ADMISSION_MS = 60_000;

export class Asking {
  /** Why an answer would change nothing. */
  refusal: string | undefined = "no node has answered yet";
  #checkedAt = -Infinity;

  constructor(public isAnswered: boolean) {}

  /** `couldJoin` if only the consent is missing. Returns whether to ask a node now, and whether to ask the viewer. */
  poll(couldJoin: boolean, now: number): { checks: boolean; asks: boolean } {
    const mayAsk = !this.isAnswered && couldJoin;
    const checks = mayAsk && now > this.#checkedAt + ADMISSION_MS;
    if (checks) this.#checkedAt = now;
    return { checks, asks: mayAsk && this.refusal === undefined };
  }
}
