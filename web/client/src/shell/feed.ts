/**
 * Reads statements from the signer's feed as soon as they are made. If the signer does not run in a
 * node, the node relays its feed, because browsers cannot connect to it.
 */
import type { FeedEvent } from "../engine/types.js";
import { SignerService, type TimeShift } from "../gen/espalier/v1/signer_pb.js";
import { Backoff } from "./backoff.js";
import { stream } from "./grpc_web.js";
import type { Session } from "./session.js";
import { feedEvent } from "./translate.js";

export class Feed {
  #stop: AbortController | undefined;
  /** Set while the feed is to describe older segments. */
  timeShift: Pick<TimeShift, "places" | "viewer"> | undefined;

  constructor(
    private readonly session: Pick<Session, "endpoint" | "tokens">,
    private readonly channel: string,
    private readonly tell: (event: FeedEvent) => void,
    private readonly unread = false,
  ) {}

  open(): void {
    if (this.#stop) return;
    this.#stop = new AbortController();
    void this.#run(this.#stop.signal);
  }

  close(): void {
    this.#stop?.abort();
    this.#stop = undefined;
  }

  async #run(signal: AbortSignal): Promise<void> {
    const backoff = new Backoff(200, 5_000);
    while (!isStopped(signal)) {
      const { endpoint, tokens } = this.session;
      try {
        const token = await tokens.next();
        const { watchStatements } = SignerService;
        const { channel, unread, timeShift } = this;
        // Also while the player takes whole segments: it may change to parts at any time, and the
        // tree of parts cannot do without their statements then.
        const request = { channel, parts: true, unread, recent: unread, timeShift };
        const messages = stream(endpoint, watchStatements, request, { token, signal });
        this.tell({ type: "opened" });
        for await (const message of messages) {
          // Messages may still arrive together with those before the feed was closed.
          if (isStopped(signal)) return;
          backoff.reset();
          const event = feedEvent(message);
          if (event) this.tell(event);
        }
      } catch {
        // After any error, the feed is opened again later, perhaps at another node.
      }
      if (isStopped(signal)) return;
      this.tell({ type: "lost" });
      await new Promise((resolve) => setTimeout(resolve, backoff.next()));
    }
  }
}

/**
 * Whether a signal is aborted. This is a function because the compiler assumes that a property
 * which was checked before an `await` is still the same after it.
 */
function isStopped(signal: AbortSignal): boolean {
  return signal.aborted;
}
