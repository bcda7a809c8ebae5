/** Asks the viewer for consent, in a corner of the page, and remembers the answer. */
import type { Consent } from "../options.js";

const KEPT = "espalier-consent";

export interface Words {
  readonly question: string;
  readonly yes: string;
  readonly no: string;
}

export const ENGLISH: Words = {
  question:
    "Share this stream with other viewers? They learn your IP address, and it uses some of your upload.",
  yes: "Share",
  no: "No, thanks",
};

/** Returns the viewer's earlier answer. */
export function kept(): Consent | undefined {
  try {
    const value = localStorage.getItem(KEPT);
    return value === "share" || value === "receive" || value === "off" ? value : undefined;
  } catch {
    // The browser may forbid storage.
    return undefined;
  }
}

export function keep(consent: Consent): void {
  try {
    localStorage.setItem(KEPT, consent);
  } catch {
    // The viewer is asked again next time.
  }
}

/** Shows the question. Returns its element, which has the class `espalier-question`. */
export function ask(words: Words, answered: (consent: Consent) => void): HTMLElement {
  const box = Object.assign(document.createElement("div"), { className: "espalier-question" });
  box.setAttribute("role", "dialog");
  box.setAttribute("aria-label", words.question);
  // Content security policies allow this, but no style attribute.
  box.style.cssText =
    "position:fixed;z-index:2147483647;left:1em;bottom:1em;max-width:22em;padding:1em;" +
    "font:14px/1.4 system-ui,sans-serif;color:CanvasText;background:Canvas;" +
    "border:1px solid GrayText;border-radius:.5em";
  box.append(Object.assign(document.createElement("div"), { textContent: words.question }));
  const choices: [string, Consent][] = [
    [words.yes, "share"],
    [words.no, "off"],
  ];
  for (const [textContent, consent] of choices) {
    const button = Object.assign(document.createElement("button"), { type: "button", textContent });
    button.style.cssText = "margin:.75em .5em 0 0;padding:.4em 1em;font:inherit";
    button.onclick = () => {
      answered(consent);
    };
    box.append(button);
  }
  document.body.append(box);
  return box;
}
