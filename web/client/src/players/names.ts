/**
 * Compares the URLs of segments, without any playlist, for the script and the adapter for hls.js. Pure.
 *
 * If a segment from the CDN has the bytes of an object in the tree, later URLs with the same differences
 * probably name the same bytes too, which samples then have to confirm. If a query parameter has
 * differed in two ways, it may have any value.
 */
import {
  cutsOf,
  differences,
  eachDifference,
  pairText,
  partsOf,
  type Difference,
  type Parts,
} from "./addresses.js";

/** The most pairs and parsed URLs to remember. */
const MAX_KNOWN = 2_048;
/** Players describe their state in this parameter (CTA-5004). */
const CMCD = /(?<=[?&])CMCD=[^&]*&?/;

/** What the URLs of a track's segments have in common. */
export interface Pattern {
  readonly parts: Parts;
  readonly varying: ReadonlySet<string>;
}

export class Names {
  readonly #pairs = new Set<string>();
  readonly #lastPairs = new Map<string, string>();
  readonly #volatile = new Set<string>();
  readonly #parsed = new Map<string, Parts>();
  #cuts: readonly RegExp[] = [];
  /** The last URLs of the same bytes. */
  #last: { own: URL; tree: URL } | undefined;

  constructor(
    /** Whether each number in a path is a part of its own. Patterns need this, but it breaks up signatures. */
    private readonly splitsNumbers = true,
  ) {}

  /** Sets what to remove from URLs before they are compared: regular expressions from the channel's policy. */
  cut(expressions: readonly string[]): void {
    this.#cuts = cutsOf(expressions);
    this.#parsed.clear();
  }

  /** Discards what was learned, because the viewer may now have another source. */
  forget(): void {
    for (const known of [this.#pairs, this.#lastPairs, this.#volatile]) known.clear();
  }

  #partsOf(url: string): Parts {
    const known = this.#parsed.get(url);
    if (known) return known;
    const rest = [CMCD, ...this.#cuts].reduce((text, cut) => text.replace(cut, ""), url);
    const apart = (_: string, host: string, path: string): string =>
      host + path.replace(/\d+/g, "_$&_");
    const parts = partsOf(this.splitsNumbers ? rest.replace(/(\/\/[^/]*)(\/[^?]*)/, apart) : rest);
    if (this.#parsed.size >= MAX_KNOWN) this.#parsed.clear();
    this.#parsed.set(url, parts);
    return parts;
  }

  differences(own: string, tree: string): Difference[] {
    return differences(this.#partsOf(own), this.#partsOf(tree));
  }

  readonly isMeaningful = (one: Difference): boolean =>
    !this.#volatile.has(one.place) && !this.#pairs.has(pairText(one));

  /** Whether two URLs differ only in what the operator has declared meaningless. */
  areDeclaredSame(own: string, tree: string): boolean {
    return own === tree || this.differences(own, tree).length === 0;
  }

  /** Whether two URLs probably name the same resource. */
  areSame(own: string, tree: string): boolean {
    for (const one of eachDifference(this.#partsOf(own), this.#partsOf(tree)))
      if (this.isMeaningful(one)) return false;
    return true;
  }

  /** Records that two URLs have the same bytes. After a discontinuity, a parameter may change for a reason. */
  learn(own: string, tree: string, isSameRun = true): void {
    if (!isSameRun) this.#lastPairs.clear();
    if (this.#pairs.size >= MAX_KNOWN) this.#pairs.clear();
    for (const one of this.differences(own, tree)) {
      const pair = pairText(one);
      const hasChanged = (this.#lastPairs.get(one.place) ?? pair) !== pair;
      if (hasChanged && one.place.startsWith("?")) this.#volatile.add(one.place);
      this.#pairs.add(pair);
      this.#lastPairs.set(one.place, pair);
    }
    this.#last = { own: new URL(own.replace(CMCD, "").replace(/[?&]$/, "")), tree: new URL(tree) };
  }

  /** Returns the URL at which this viewer's player would read an object. It has just read `example`. */
  ownUrl(tree: string, example = ""): string {
    const exchanged = (url: string, cut: RegExp): string =>
      url.replace(cut, (part) => example.match(cut)?.[0] ?? part);
    if (!this.#last) return this.#cuts.reduce(exchanged, tree);
    const folders = ({ origin, pathname }: URL): string[] => [origin, ...pathname.split("/")];
    const [own, other, url] = [folders(this.#last.own), folders(this.#last.tree), new URL(tree)];
    while (own.length > 2 && other.length > 2 && own.at(-1) === other.at(-1))
      for (const names of [own, other]) names.pop();
    const names = folders(url);
    if (other.some((name, index) => name !== names[index])) return tree;
    const [origin, ...path] = [...own, ...names.slice(other.length)];
    const { search } = this.#last.own.search === this.#last.tree.search ? url : this.#last.own;
    return `${origin}${path.join("/")}${search}`;
  }

  pattern(urls: readonly string[]): Pattern | undefined {
    const all = urls.map((url) => this.#partsOf(url));
    const parts = all.at(-1);
    if (!parts) return undefined;
    const changes = all.flatMap((other) => differences(other, parts));
    return { parts, varying: new Set(changes.map(({ place }) => place)) };
  }

  /** Returns the positions at which a URL does not fit a pattern. */
  misfits(own: string, { parts, varying }: Pattern): string[] {
    const found = differences(this.#partsOf(own), parts).filter(this.isMeaningful);
    return found.map(({ place }) => place).filter((place) => !varying.has(place));
  }
}
