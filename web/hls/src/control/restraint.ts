/** Decides how far a player is held back for the origin's sake: at the lowest rendition, or altogether. Pure. */
import type { Admission } from "@espalier/client/internal";

export class Restraint {
  /** The page's own limit, while the CDN's budget or a full origin replaces it. */
  #ownCap: number | undefined;
  #isHeld = false;

  constructor(private readonly admission: Admission) {}

  /**
   * Returns the highest level that the player may choose, if that has to be set. `isLowered` says whether the node
   * has assigned only the lowest rendition.
   */
  cap(isLowered: boolean, current: number, lowest: number, now: number): number | undefined {
    const ownCap = this.#ownCap;
    const isCapped = isLowered || this.admission.isNewcomer(now) || this.admission.verdict?.lowered;
    this.#ownCap = isCapped ? (ownCap ?? current) : undefined;
    return isCapped ? lowest : ownCap;
  }

  /**
   * Returns what to do with a player because of the waiting room. One that does not load segments yet is left alone:
   * stopping it would cancel the master playlist, which it does not load again.
   */
  hold(isOurs: boolean, loadsSegments: boolean): "stop" | "resume" | undefined {
    const waits = isOurs && this.admission.isWaiting;
    if (waits ? !loadsSegments : !this.#isHeld) return undefined;
    this.#isHeld = waits;
    return waits ? "stop" : "resume";
  }
}
