/** Asks a node for the stream of a channel, or for the public channel of a stream. */
import { isTooOld } from "../compat/baseline.js";
import { timeout } from "../compat/signals.js";
import type { EspalierOptions } from "../options.js";
import { CallError, Unreachable } from "../shell/grpc_web.js";
import { Tokens } from "../shell/tokens.js";

const ANSWER_MS = 10_000;

/** What a viewer says when it checks in. See `CheckInRequest` in `origin.proto`. */
export interface CheckIn {
  readonly agreed: boolean;
  readonly upload_bps: number;
  readonly admitted: boolean;
  readonly place: number;
  readonly can_lower: boolean;
  readonly in_tree: boolean;
  readonly outside: string;
  readonly bytes_from_cdn: number;
  readonly download_bps: number;
}

/** The answer to a check-in. See `CheckInResponse` in `origin.proto`. */
export interface Verdict {
  readonly again_ms?: number;
  readonly needed?: boolean;
  readonly place?: number;
  readonly origin_full?: boolean;
  readonly lowered?: boolean;
}

export interface Stream extends Verdict {
  /** Null if the channel is created on demand, and was not asked for by its stream. */
  readonly channel: string | null;
  readonly source: string;
  readonly viewer_address_parts: readonly string[];
}

/** The node's answer, which another attempt would not change. */
export class Refusal extends Error {}

/** Asks a viewer's first node, with its token if it has one. */
export async function lookUpWith(
  { endpoints, token }: Pick<EspalierOptions, "endpoints" | "token">,
  query: Parameters<typeof lookUp>[1],
): Promise<Stream> {
  return lookUp(endpoints[0] ?? "", query, token && (await new Tokens(token).next()));
}

export async function lookUp(
  endpoint: string,
  query: { channel: string } | { source: string },
  token?: string,
): Promise<Stream> {
  // Browsers that take no part ask too, and the oldest cannot make a query from an object.
  const fields = query as Record<string, string>;
  const pairs = Object.keys(fields).map(
    (name) => `${name}=${encodeURIComponent(fields[name] ?? "")}`,
  );
  const answer = await fetch(`${endpoint.replace(/\/+$/, "")}/stream?${pairs.join("&")}`, {
    method: "POST",
    headers: token === undefined ? {} : { Authorization: `Bearer ${token}` },
    signal: isTooOld() ? null : timeout(ANSWER_MS),
  }).catch((error: unknown) => {
    throw new Unreachable(endpoint, error);
  });
  const type = answer.headers.get("Content-Type") ?? "";
  if (answer.ok && type === "application/json") return (await answer.json()) as Stream;
  const text = type.startsWith("text/plain")
    ? await answer.text()
    : `${endpoint} does not look up streams now`;
  throw [401, 403, 404].includes(answer.status) ? new Refusal(text) : new CallError(text);
}
