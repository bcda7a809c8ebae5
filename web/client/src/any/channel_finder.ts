/** Finds the public channel of what the page plays, for a page that names none. */
import { lookUp } from "../players/lookup.js";
import { problemOf } from "../shell/session.js";
import { MANIFEST } from "./screen.js";

/** How often to ask again without a session, in ms. An idle channel may have been deleted. */
const AGAIN_MS = 60_000;
/** A playlist that was not loaded for this time belongs to a new stream when it is loaded again. */
const RELOADED_MS = 15_000;
const MAX_KNOWN = 64;
/** How many addresses are tried for a stream. Its master playlist is loaded first. */
const TRIED = 3;

export class ChannelFinder {
  /** Why the channel of the present stream is unknown. */
  problem: string | undefined;
  /** When each playlist was last loaded, by its address without the query, which may be secret. */
  private readonly loaded = new Map<string, number>();
  /** The addresses that are new since the present stream was noticed, and those that are its own. */
  private fresh: string[] = [];
  private own: string[] = [];
  private stream = -1;
  private askedAt = 0;
  private turn = 0;

  constructor(
    private readonly endpoints: readonly string[],
    private readonly found: (channel: string) => void,
    removed: AbortSignal,
  ) {
    const observer = new PerformanceObserver((entries) => {
      for (const { name, startTime } of entries.getEntries())
        if (MANIFEST.test(name)) this.note(name.replace(/[?#].*/, ""), startTime);
    });
    observer.observe({ type: "resource", buffered: true });
    removed.addEventListener("abort", () => {
      observer.disconnect();
    });
  }

  private note(address: string, at: number): void {
    if (at - (this.loaded.get(address) ?? -Infinity) > RELOADED_MS)
      this.fresh = [...this.fresh.slice(-MAX_KNOWN).filter((one) => one !== address), address];
    if (this.loaded.size > MAX_KNOWN) this.loaded.clear();
    this.loaded.set(address, at);
  }

  /** Called regularly while a stream plays, with the time since when it does. */
  look(stream: number, hasSession: boolean): void {
    const now = performance.now();
    if (stream !== this.stream) {
      // Renditions to which the previous stream had changed are tried last.
      const age = (address: string): number =>
        Number(stream - (this.loaded.get(address) ?? 0) > RELOADED_MS);
      const fresh = this.fresh.splice(0);
      if (this.stream >= 0) fresh.sort((one, other) => age(one) - age(other));
      if (fresh.length > 0) this.own = fresh.slice(0, TRIED);
      [this.stream, this.problem] = [stream, "no node has named the channel yet"];
    } else if (hasSession || now < this.askedAt + AGAIN_MS) return;
    this.askedAt = now;
    void this.ask(stream);
  }

  private async ask(stream: number): Promise<void> {
    const endpoint = this.endpoints[this.turn++ % this.endpoints.length] ?? "";
    let problem: string | undefined;
    for (const source of this.own) {
      const answer = await lookUp(endpoint, { source }).catch((error: unknown) => {
        problem ??= `\`channel\` is missing, and for ${source}: ${problemOf(endpoint, error, false)}`;
      });
      if (stream !== this.stream) return;
      if (!answer?.channel) continue;
      this.problem = undefined;
      this.found(answer.channel);
      return;
    }
    problem ??= "`channel` is missing, and the stream's URL ends neither in .m3u8 nor in .mpd";
    if (problem !== this.problem) console.warn(`Espalier takes no part: ${problem}.`);
    this.problem = problem;
  }
}
