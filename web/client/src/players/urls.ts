/**
 * Splits URLs into fields, and compares them. Pure.
 *
 * The fields are the host, each folder, the words of the file name and each query parameter. A number
 * at the end of a word is a field of its own. Folders and words are counted from the end, so a token
 * that only one of two URLs has does not move the others.
 */

/** Values in the order of the URL, by `host`, `/FOLDER`, `.WORD`, `.WORD#` and `?NAME`. */
type Fields = ReadonlyMap<string, string>;

/** A field in which two URLs differ. A missing field is empty. */
export interface Difference {
  readonly field: string;
  readonly own: string;
  readonly other: string;
}

const MAX_PARSED = 4_096;
/** Players describe their state in this parameter (CTA-5004). */
const withoutCmcd = (url: string): string => url.replace(/([?&])CMCD=[^&]*&?/, "$1");

const pathOf = (url: string): string => url.replace(/^\w+:\/\/[^/]*|[?#].*/g, "");

/**
 * Whether a redirect has led to another file, as an ad's reporting URL does. One that keeps the path only
 * chooses a server.
 */
export const leadsElsewhere = (requested: string, answered: string): boolean =>
  !pathOf(answered).endsWith(pathOf(requested));

export class Urls {
  readonly #parsed = new Map<string, Fields>();
  #ignored: readonly RegExp[] = [];

  /** Sets what to remove from URLs before they are compared: the policy's `viewer_address_parts`. */
  ignore(expressions: readonly string[]): void {
    this.#parsed.clear();
    this.#ignored = expressions.flatMap((expression) => {
      try {
        return new RegExp(expression, "g");
      } catch {
        // The node accepts some expressions that browsers do not.
        return [];
      }
    });
  }

  differences(own: string, other: string): Difference[] {
    const [ours, theirs] = [this.#fields(own), this.#fields(other)];
    const found: Difference[] = [];
    for (const [field, value] of ours)
      if (value !== (theirs.get(field) ?? ""))
        found.push({ field, own: value, other: theirs.get(field) ?? "" });
    for (const [field, value] of theirs)
      if (value && !ours.has(field)) found.push({ field, own: "", other: value });
    return found;
  }

  /** Returns one field of a URL. */
  field(url: string, name: string): string {
    return this.#fields(url).get(name) ?? "";
  }

  /** Returns a URL with the ignored parts of an example, such as the viewer's session. */
  like(url: string, example: string): string {
    const exchanged = (text: string, part: RegExp): string =>
      text.replace(part, (found) => example.match(part)?.[0] ?? found);
    return this.#ignored.reduce(exchanged, url);
  }

  #fields(url: string): Fields {
    let fields = this.#parsed.get(url);
    if (fields) return fields;
    fields = fieldsOf(
      this.#ignored.reduce((text, part) => text.replace(part, ""), withoutCmcd(url)),
    );
    if (this.#parsed.size >= MAX_PARSED) this.#parsed.clear();
    this.#parsed.set(url, fields);
    return fields;
  }
}

function fieldsOf(url: string): Fields {
  const [, host = "", path = "", query] = /^(\w+:\/\/[^/?#]*)?([^?#]*)([^#]*)/.exec(url) ?? [];
  const folders = path.split("/").filter(Boolean);
  const words = folders.pop()?.split(/(?=[-_.,;:=~!+@])/) ?? [];
  const fields = new Map([["host", host]]);
  for (const [at, folder] of folders.entries()) fields.set(`/${folders.length - at}`, folder);
  for (const [at, word] of words.entries()) {
    const [field, number] = [`.${words.length - at}`, word.search(/\d{0,20}$/)];
    fields.set(field, word.slice(0, number)).set(`${field}#`, word.slice(number));
  }
  for (const pair of new URLSearchParams(query)) {
    // A parameter without a value may be a token.
    const [name, value] = pair[1] ? pair : ["", pair[0]];
    const before = fields.get(`?${name}`);
    fields.set(`?${name}`, before === undefined ? value : `${before}&${value}`);
  }
  return fields;
}

/**
 * Returns the URL that differs from `url` as `to` does from `from`. It is undefined unless `url` and
 * `from` differ only in numbers and in the query, because anything else may be an ad.
 */
export function byAnalogy(url: string, from: string, to: string): string | undefined {
  const split = (text: string): string[] => withoutCmcd(text).split(/(?=\?)/);
  const [[path = "", query = ""], [one = "", oneQuery = ""], [other = "", otherQuery = ""]] = [
    split(url),
    split(from),
    split(to),
  ];
  let shared = 0;
  while (shared < one.length && one[one.length - 1 - shared] === other[other.length - 1 - shared])
    shared++;
  const [start, ownQuery] = [one.slice(0, one.length - shared), otherQuery.replace(/[?&]$/, "")];
  if (!path.startsWith(start) || path.replace(/\d/g, "") !== one.replace(/\d/g, "")) return;
  const ownPath = other.slice(0, other.length - shared) + path.slice(start.length);
  return ownPath + (oneQuery === ownQuery ? query : ownQuery);
}
