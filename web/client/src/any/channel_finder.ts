/** Finds the public channel of what the page plays, for a page that names none. */
import { ChannelSearch } from "../membership/channel_search.js";
import { lookUp } from "../players/lookup.js";
import { problemOf } from "../shell/session.js";
import { MANIFEST } from "./screen.js";

export class ChannelFinder {
  /** Why the channel of the present stream is unknown. */
  problem: string | undefined;
  private readonly search = new ChannelSearch();
  private turn = 0;

  constructor(
    private readonly endpoints: readonly string[],
    private readonly found: (channel: string) => void,
    removed: AbortSignal,
  ) {
    const observer = new PerformanceObserver((entries) => {
      for (const { name, startTime } of entries.getEntries())
        if (MANIFEST.test(name)) this.search.loaded(name.replace(/[?#].*/, ""), startTime);
    });
    observer.observe({ type: "resource", buffered: true });
    removed.addEventListener("abort", () => {
      observer.disconnect();
    });
  }

  /** Called regularly while a stream plays, with the time since when it does. */
  look(stream: number, hasSession: boolean): void {
    if (stream !== this.search.stream) this.problem = "no node has named the channel yet";
    const sources = this.search.poll(stream, hasSession, performance.now());
    if (sources) void this.ask(stream, sources);
  }

  private async ask(stream: number, sources: readonly string[]): Promise<void> {
    const endpoint = this.endpoints[this.turn++ % this.endpoints.length] ?? "";
    let problem: string | undefined;
    for (const source of sources) {
      const answer = await lookUp(endpoint, { source }).catch((error: unknown) => {
        problem ??= `\`channel\` is missing, and for ${source}: ${problemOf(endpoint, error, false)}`;
      });
      if (stream !== this.search.stream) return;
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
