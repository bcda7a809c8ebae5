/**
 * Finds the differences between two URLs of the same bytes. Pure.
 *
 * A URL is split into its host, the parts of its path between separators, and the parameters of its
 * query. The parts of the path are counted from its end. So a token that only one of the URLs has
 * does not change the positions of the file name and its folder.
 */

/** The values of a URL's parts by position: `host`, `FOLDER.PART` from the end, or `?NAME`. */
export type Parts = ReadonlyMap<string, string>;

/** The values of two URLs at one position. An empty text means that the URL has no such part. */
export interface Difference {
  readonly place: string;
  readonly own: string;
  readonly tree: string;
}

const SEPARATORS = /([-_.,;:=~!+@])/;

/** Splits a URL into its parts. */
export function partsOf(text: string): Parts {
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    return new Map([["host", text]]);
  }
  const parts = new Map([["host", `${url.protocol}//${url.host}`]]);
  const folders = url.pathname.split("/").filter(Boolean).reverse();
  for (const [folder, name] of folders.entries())
    for (const [part, value] of name.split(SEPARATORS).reverse().entries())
      parts.set(`${folder}.${part}`, value);
  for (const [name, value] of url.searchParams) {
    const before = parts.get(`?${name}`);
    parts.set(`?${name}`, before === undefined ? value : `${before}&${value}`);
  }
  return parts;
}

export function* eachDifference(own: Parts, tree: Parts): Generator<Difference> {
  for (const [place, value] of own) {
    const other = tree.get(place) ?? "";
    if (value !== other) yield { place, own: value, tree: other };
  }
  for (const [place, value] of tree)
    if (value !== "" && !own.has(place)) yield { place, own: "", tree: value };
}

export const differences = (own: Parts, tree: Parts): Difference[] => [
  ...eachDifference(own, tree),
];

/** Compiles the regular expressions of a channel's policy. */
export function cutsOf(expressions: readonly string[]): RegExp[] {
  return expressions.flatMap((expression) => {
    try {
      return new RegExp(expression, "g");
    } catch {
      // The node accepts some expressions that browsers do not.
      return [];
    }
  });
}

export const pairText = ({ place, own, tree }: Difference): string => `${place}\n${own}\n${tree}`;
