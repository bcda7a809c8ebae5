/** `espalier.js`: takes its settings from its own `<script>` element, and defines `window.espalier`. */
import type { Consent } from "../options.js";
import type { Token } from "../shell/tokens.js";
import { AnyPlayer, type AnyPlayerOptions } from "./index.js";
import { ENGLISH, ask, keep, kept, type Words } from "./question.js";

/** A viewer whose consent the script asks for. */
class AskedViewer extends AnyPlayer {
  private question: HTMLElement | undefined;

  constructor(options: AnyPlayerOptions, words: Words) {
    const onPlaying = (): void => {
      if (kept() !== undefined) return;
      this.question = ask(words, (consent) => {
        this.setConsent(consent);
      });
    };
    super({ ...options, consent: kept() ?? "off", onPlaying });
  }

  override setConsent(consent: Consent): void {
    this.question?.remove();
    keep(consent);
    super.setConsent(consent);
  }

  override remove(): Promise<void> {
    this.question?.remove();
    return super.remove();
  }
}

/** `given` is a viewer token, or a URL that answers with one: as text, or as `{"token": …}`. */
function tokenFrom(given: string): Token {
  if (/^eyJ[\w-]*\.[\w-]+\.[\w-]+$/.test(given)) return given;
  return async () => {
    const answer = await fetch(given, { cache: "no-store" });
    if (!answer.ok) throw new Error(`${given} answers with status ${answer.status}`);
    const text = (await answer.text()).trim();
    return text.startsWith("{") ? (JSON.parse(text) as { token: string }).token : text;
  };
}

function start({ src, dataset }: HTMLScriptElement): AnyPlayer | undefined {
  const { channel, token, consent = "ask", endpoints, worker, uploadBps, measure } = dataset;
  if (!channel || !token) {
    console.warn("Espalier takes no part: its script element needs data-channel and data-token.");
    return undefined;
  }
  const options: AnyPlayerOptions = {
    endpoints: endpoints?.split(/[\s,]+/).filter(Boolean) ?? [new URL(src).origin],
    channel,
    token: tokenFrom(token),
    consent: consent as Consent,
    worker,
    measure: measure !== "false",
    uploadBps: Number(uploadBps) > 0 ? Number(uploadBps) : undefined,
  };
  const { question = ENGLISH.question, yes = ENGLISH.yes, no = ENGLISH.no } = dataset;
  return consent === "ask"
    ? new AskedViewer(options, { question, yes, no })
    : new AnyPlayer(options);
}

const page = window as { espalier?: AnyPlayer | Element | undefined };
// Frameworks add the element again when they show a page again. An element with the id "espalier" is
// a property of the window too.
if (page.espalier && "viewer" in page.espalier) void page.espalier.remove();
if (document.currentScript instanceof HTMLScriptElement)
  page.espalier = start(document.currentScript);
