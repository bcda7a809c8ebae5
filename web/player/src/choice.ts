/** The viewer's choice whether to share. It holds for all streams and tabs of the site. */
import type { Consent } from "@espalier/client";
import Hls from "hls.js";
import type { About } from "./about.js";
import { linkRefusesSharing } from "./admission.js";
import { get, reveal, write } from "./dom.js";
import { Kept } from "@espalier/client/internal";
import { words } from "./words.js";

const kept = new Kept("localStorage", "espalier-consent");
const remembered = () => (["off", "receive", "share"] as const).find((it) => it === kept.read());

/** Without Media Source Extensions, the browser's own player plays, which cannot share. */
export const canShare = Hls.isSupported();

export class Choice {
  private chosen = remembered() ?? (linkRefusesSharing ? "off" : undefined);
  private isHintClosed = false;

  constructor(
    private readonly about: Partial<About>,
    /** Called after each choice, with whether it answers the poster's question. */
    private readonly changed: (isAnswer: boolean) => void,
  ) {
    for (const button of document.querySelectorAll<HTMLButtonElement>("[name=consent]"))
      button.onclick = () => {
        this.choose(button.value as Consent);
      };
    get("toggle").onclick = get("hint-toggle").onclick = () => {
      this.choose(this.consent === "off" ? "share" : "off");
    };
    get("hint-close").onclick = () => {
      this.isHintClosed = this.consent === "off";
      this.choose(this.consent ?? "off");
    };
    addEventListener("storage", () => {
      this.chosen = remembered() ?? this.chosen;
      changed(false);
    });
  }

  /** Undefined while the viewer is asked. Its address is not disclosed before it answers. */
  get consent(): Consent | undefined {
    if (!canShare) return "off";
    return this.chosen ?? (this.about.sharing === "default" ? "share" : undefined);
  }

  private choose(consent: Consent): void {
    const isAnswer = this.consent === undefined;
    this.chosen = consent;
    kept.write(consent);
    this.changed(isAnswer);
  }

  /** Shows the question, or the means to change the answer, if this browser can play the stream. */
  show(canPlay: boolean): void {
    const { consent } = this;
    const isFull = this.about.origin_full === true;
    reveal("choice", canPlay && consent === undefined);
    write("full", isFull ? words.full : "");

    const mayChange = canPlay && canShare && consent !== undefined;
    const isOff = consent === "off";
    const hasHint = isOff ? isFull && !this.isHintClosed : this.chosen === undefined;
    reveal("toggle", mayChange);
    reveal("hint", mayChange && hasHint);
    write("hint-words", isOff ? words.full : words.sharing);
    for (const id of ["toggle", "hint-toggle"]) write(id, isOff ? words.start : words.stop);
    get("toggle").classList.toggle("on", !isOff);
  }
}
