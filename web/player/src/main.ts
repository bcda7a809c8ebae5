/** The player page: finds the channel's stream, and asks for a token if the channel is private. */
import { ConnectError } from "@connectrpc/connect";
import { Refusal, lookUp, type Stream } from "@espalier/client/internal";
import { Api } from "./api.js";
import { Kept } from "./kept.js";
import { get, write } from "./panel.js";
import { Show } from "./show.js";

const [, route, ...path] = location.pathname.replace(/\/$/, "").split("/");
const channel = decodeURIComponent(path.join("/"));
const isEmbedded = route === "embed";
const fragment = new URLSearchParams(location.hash.slice(1));
/** The page is loaded again for another player, and must still know what its link said. */
const keptToken = new Kept("sessionStorage", `espalier-${route}-token`);
const keptSource = new Kept("sessionStorage", `espalier-source-${channel}`);

/** A viewer token is a JWT, which has three parts. An API token is not. */
const isViewerToken = (token: string): boolean => token.split(".").length === 3;

/** Asks the node until it answers. */
async function find(token: string | undefined): Promise<Stream> {
  for (;;)
    try {
      return await lookUp(location.origin, { channel }, token);
    } catch (error) {
      if (error instanceof Refusal) throw error;
      write("notice", "The server cannot be reached. Trying again…");
      await new Promise((resolve) => setTimeout(resolve, 1_000 + 2_000 * Math.random()));
    }
}

/** A link must not show a stranger's stream under this site's name. */
function isAtSameServer(source: string, stream: Stream): boolean {
  const server = (url: string): string | undefined => {
    const parts = stream.viewer_address_parts.map((it) => new RegExp(it, "g"));
    const plain = parts.reduce((rest, part) => rest.replace(part, ""), url);
    return URL.canParse(plain) ? new URL(plain).host : undefined;
  };
  return server(source) !== undefined && server(source) === server(stream.source);
}

async function watch(token: string | undefined): Promise<void> {
  const api =
    token && !isViewerToken(token) && !isEmbedded
      ? new Api(location.origin, token, channel)
      : undefined;
  const stream = await find(api ? await api.viewerToken() : token);
  const isVerified = api !== undefined || isViewerToken(token ?? "");
  const wanted = isVerified ? (fragment.get("source") ?? keptSource.read()) : undefined;
  const source = wanted !== undefined && isAtSameServer(wanted, stream) ? wanted : undefined;
  if (source !== wanted) throw new Refusal("the link's source is not at this channel's server");
  if (token !== undefined) keptToken.write(token);
  if (source !== undefined) keptSource.write(source);
  [get("login").hidden, get("app").hidden] = [true, false];
  (get("details") as HTMLDetailsElement).open = token !== undefined;
  const own = { ...stream, source: source ?? stream.source };
  const show = new Show(own, api ? () => api.viewerToken() : token, isEmbedded);
  void api?.watch((nodes) => (show.nodes = nodes));
  void show.run();
}

function refuse(error: unknown): void {
  const problem = ConnectError.from(error).rawMessage;
  write(
    isEmbedded ? "notice" : "login-problem",
    `${problem.charAt(0).toUpperCase()}${problem.slice(1)}.`,
  );
  [get("login").hidden, get("app").hidden] = [isEmbedded, !isEmbedded];
}

document.title = get("channel").textContent = channel;
document.body.classList.toggle("embedded", isEmbedded);
get("app").hidden = false;
get("login").onsubmit = (event) => {
  event.preventDefault();
  watch((get("token") as HTMLInputElement).value.trim()).catch(refuse);
};

// A link may have the token in its fragment, which browsers never send. The token is
// removed from the address bar.
const brought = fragment.get("token") ?? undefined;
if (brought !== undefined) history.replaceState(null, "", location.pathname);
const token = brought ?? keptToken.read();
// A public channel also plays if the token has expired, or is for another one.
watch(token).catch(async (error: unknown) => {
  if (token === undefined) refuse(error);
  else
    await watch(undefined).catch(() => {
      refuse(error);
    });
});
