/** Installs the service worker, keeps in touch with it, and removes it again. */
import type { Asked, Claim, FromWorker, Interest } from "./messages.js";

/** How long a worker may take to start and to answer, in ms. */
const ANSWER_MS = 10_000;

export type Wanted = Pick<Interest, "endings" | "folders">;

export class Installation {
  private readonly url: string;
  /** Since when the page waits for the worker's answer. */
  private waitsSince: number | undefined;

  constructor(
    path: string,
    private readonly asked: (asked: Asked, port: MessagePort) => void,
  ) {
    this.url = new URL(path, location.href).href;
  }

  /** Returns why this page can have no service worker, if that is known without trying. */
  static get obstacle(): string | undefined {
    if (!isSecureContext) return "the page needs HTTPS for a service worker";
    try {
      if ((navigator as Partial<Navigator>).serviceWorker) return undefined;
    } catch {
      // Sandboxed frames throw.
    }
    return "this browser or frame has no service workers";
  }

  /** Registers the worker, unless the page has one. Rejects with the reason if that fails. */
  async install(): Promise<void> {
    const workers = navigator.serviceWorker;
    if (workers.controller) return;
    const known = await workers.getRegistration();
    if (known?.active && known.active.scriptURL === this.url)
      throw new Error("the page was loaded without its service worker, as by a reload with Shift");
    // A site's own worker takes the page when the site wants that.
    if (known) return;
    await workers.register(this.url).catch((error: unknown) => {
      throw new Error(
        `${this.url} cannot be registered. Put espalier-worker.js there, or name it in ` +
          `data-worker. (${error instanceof Error ? error.message : String(error)})`,
      );
    });
    void workers.ready.then(({ active }) => {
      active?.postMessage({ espalier: "claim" } satisfies Claim);
    });
  }

  /** Tells the worker which requests to pass on. A worker that was stopped has forgotten that. */
  tell(wanted: Wanted): void {
    const { port1, port2 } = new MessageChannel();
    this.waitsSince ??= performance.now();
    port1.onmessage = ({ data, ports: [port] }: MessageEvent<FromWorker>) => {
      this.waitsSince = undefined;
      if (data.type === "asked" && port) this.asked(data, port);
    };
    const interest: Interest = { espalier: "interest", ...wanted };
    navigator.serviceWorker.controller?.postMessage(interest, [port2]);
  }

  /** Why the worker does not answer, or undefined if it does or still may. */
  get silence(): string | undefined {
    if (performance.now() - (this.waitsSince ?? Infinity) < ANSWER_MS) return undefined;
    const worker = navigator.serviceWorker.controller?.scriptURL;
    return worker === undefined
      ? `no service worker controls this page. Is it in the folder of ${this.url}, or below?`
      : `the service worker ${worker} does not answer. Let it begin with importScripts("${this.url}")`;
  }

  /** Lets all requests go to the network again. */
  rest(): void {
    this.tell({ endings: [], folders: [] });
    this.waitsSince = undefined;
  }

  /** Unregisters the worker, unless it is the site's own. */
  async remove(): Promise<void> {
    const known = await navigator.serviceWorker.getRegistration(this.url);
    const worker = known?.active ?? known?.waiting ?? known?.installing;
    if (worker?.scriptURL === this.url) await known?.unregister();
  }
}
