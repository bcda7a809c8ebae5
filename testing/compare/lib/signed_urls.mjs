// Signs URLs as a CDN's token authentication does: each client has its own URL for each file. The
// key is no secret, because only the form of the URLs matters here.
import { createHmac } from "node:crypto";

const KEY = "compare";

const tokenOf = (client, name) =>
  createHmac("sha256", KEY).update(`${client} ${name}`).digest("hex").slice(0, 32);

/** Returns the query with which a client may fetch the file of this name. */
export const signedQuery = (client, name) => `?client=${client}&token=${tokenOf(client, name)}`;

/** Returns the client for whom a request's query is signed, or nothing if its token is wrong. */
export function signedClient(query, name) {
  const client = query.get("client");
  return query.get("token") === tokenOf(client, name) ? client : undefined;
}

/** Signs the lines of a playlist that are URLs. URLs in tags stay as they are. */
export const signPlaylist = (playlist, client) =>
  playlist.replace(/^[^#\s].*$/gm, (name) => name + signedQuery(client, name));
