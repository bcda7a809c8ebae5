/** Replaces the variables of `EXT-X-DEFINE`, as hls.js and the signer do. Pure. */

/** The values of variables by name. */
export type Variables = ReadonlyMap<string, string>;

/** The signer refuses a playlist with more variables. */
const MAX_VARIABLES = 256;

/** Returns how many characters may be added to a playlist, so that it grows in proportion to its length. */
export const roomFor = (text: string): number => Math.min(256 * text.length, 2 ** 26);

/**
 * Returns the variables that a playlist defines: itself, with a parameter of its URL, or by taking
 * them from the master playlist.
 */
export function variablesIn(text: string, url: string, master?: Variables): Variables {
  const values = new Map<string, string>();
  for (const line of text.match(/^#EXT-X-DEFINE:.*$/gm)?.slice(0, MAX_VARIABLES) ?? []) {
    const attribute = (name: string) => new RegExp(`[:,]\\s*${name}="([^"]*)"`).exec(line)?.[1];
    const [imported, parameter] = [attribute("IMPORT"), attribute("QUERYPARAM")];
    const name = parameter ?? imported ?? attribute("NAME");
    if (!name) continue;
    const value = parameter
      ? parameterOf(url, name)
      : imported
        ? master?.get(name)
        : attribute("VALUE");
    if (value !== undefined) values.set(name, value);
  }
  return values;
}

/**
 * Returns the decoded value of a URL's parameter. It is put into other URLs, where a quotation mark
 * and its code mean the same, and line breaks mean nothing. Both would break the playlist's lines.
 */
function parameterOf(url: string, name: string): string | undefined {
  const query = /^[^?#]*\?([^#]*)/.exec(url)?.[1];
  return new URLSearchParams(query)
    .get(name)
    ?.replace(/"/g, "%22")
    .replace(/[\r\n]/g, "");
}

/**
 * Replaces the variables of a playlist. Unknown ones stay, and hls.js reports them. So do those
 * that would make it far too long.
 */
export function withVariables(text: string, url: string, master?: Variables): string {
  const values = variablesIn(text, url, master);
  let room = roomFor(text);
  return text.replace(/\{\$([\w-]+)\}/g, (written, name: string) => {
    const value = values.get(name) ?? written;
    return (room -= value.length) < 0 ? written : value;
  });
}
