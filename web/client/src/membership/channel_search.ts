/**
 * Decides which of a page's playlists belong to its present stream, and when to ask a node for their channel.
 * Pure; times are in ms.
 */

/** How often to ask again without a session. An idle channel may have been deleted. */
const AGAIN_MS = 60_000;
/** A playlist that was not loaded for this time belongs to a new stream when it is loaded again. */
const RELOADED_MS = 15_000;
const MAX_KNOWN = 64;
/** How many addresses are tried for a stream. Its master playlist is loaded first. */
const TRIED = 3;

export class ChannelSearch {
  /** Since when the present stream plays. */
  stream = -1;
  /** When each playlist was last loaded, by its address without the query, which may be secret. */
  readonly #loaded = new Map<string, number>();
  /** The addresses that are new since the present stream was noticed, and those that are its own. */
  #fresh: string[] = [];
  #own: string[] = [];
  #askedAt = 0;

  loaded(address: string, at: number): void {
    if (at - (this.#loaded.get(address) ?? -Infinity) > RELOADED_MS)
      this.#fresh = [...this.#fresh.slice(-MAX_KNOWN).filter((one) => one !== address), address];
    if (this.#loaded.size > MAX_KNOWN) this.#loaded.clear();
    this.#loaded.set(address, at);
  }

  /** Returns the addresses to ask for in turn, if that is due. The stream plays since this time. */
  poll(stream: number, hasSession: boolean, now: number): readonly string[] | undefined {
    if (stream !== this.stream) this.#begin(stream);
    else if (hasSession || now < this.#askedAt + AGAIN_MS) return undefined;
    this.#askedAt = now;
    return this.#own;
  }

  #begin(stream: number): void {
    // Renditions to which the previous stream had changed are tried last.
    const age = (address: string): number =>
      Number(stream - (this.#loaded.get(address) ?? 0) > RELOADED_MS);
    const fresh = this.#fresh.splice(0);
    if (this.stream >= 0) fresh.sort((one, other) => age(one) - age(other));
    if (fresh.length > 0) this.#own = fresh.slice(0, TRIED);
    this.stream = stream;
  }
}
