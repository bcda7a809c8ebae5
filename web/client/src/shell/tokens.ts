/** A viewer token, or a function that returns a new one. */
export type Token = string | (() => string | Promise<string>);

/** How long to wait for a new token if there is an old one, in ms. */
const TIMEOUT_MS = 5_000;

export class Tokens {
  private last: string | undefined;

  /** The viewers of a public channel send this word. */
  constructor(private readonly source: Token = "public") {}

  /**
   * Returns a new token, or the last one if there is no new one in time. The server that issues
   * tokens may have failed together with the node.
   */
  async next(): Promise<string> {
    const { source, last } = this;
    if (typeof source === "string") return checked(source);
    const made = Promise.resolve()
      .then(source)
      .then((token) => (this.last = checked(token)))
      .catch((error: unknown) => {
        const reason = error instanceof Error ? error.message : String(error);
        throw new Error(`the page's function for tokens failed: ${reason}`, { cause: error });
      });
    if (last === undefined) return made;
    const late = new Promise<string>((resolve) => {
      setTimeout(resolve, TIMEOUT_MS, last);
    });
    return Promise.race([made.catch(() => last), late]);
  }
}

/**
 * Returns a token without spaces around it. Throws if it cannot be one, but for example the text of
 * an error page, with which the browser would refuse the request.
 */
function checked(token: unknown): string {
  if (typeof token !== "string") throw new Error(`a token must be a text, not ${typeof token}`);
  const text = token.trim();
  if (text === "") throw new Error("the token is empty: does the page that issues tokens exist?");
  if (/^(\/|https?:)/.test(text))
    throw new Error("`token` is a URL: pass a function that fetches it");
  if (/[^\x21-\x7e]/.test(text)) throw new Error(`"${text.slice(0, 40)}" is not a token`);
  return text;
}
