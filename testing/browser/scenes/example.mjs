// The example page of the guide, with its own server and a strict content security policy. It must
// play from the CDN alone until the viewer agrees to share.
import { PROGRAMS, Program, until } from "../processes.mjs";

const SERVER = new URL("../../../web/hls/example/serve.mjs", import.meta.url).pathname;

export default async function example(stage, say) {
  const native = await stage.native();
  const server = new Program(process.execPath, [SERVER, stage.watched, stage.source], {
    env: {
      ...process.env,
      PORT: "0",
      ESPALIER_ENDPOINT: stage.endpoint,
      ESPALIER_TOKEN: stage.node.token,
      ESPALIER_BIN_DIR: PROGRAMS,
    },
  });
  stage.peers.push(server);
  const tab = await stage.tab(await server.announced("EXAMPLE_URL"));
  const figures = async () => JSON.parse(await tab.locator("#figures").textContent());
  await until("it plays from the CDN", async () => (await figures()).fromCdn > 5e5);
  if ((await figures()).fromPeers > 0)
    throw new Error("it received data from others before the viewer agreed");
  await tab.locator("#share").check();
  const { parent, depth } = await until("it plays from the native peer", async () => {
    const now = await figures();
    return now.fromPeers > 1e6 && now.parent === native.id && now;
  });
  const refused = tab.log.filter((line) => line.includes("Content Security Policy"));
  if (refused.length > 0) throw new Error(refused.join("\n"));
  say(`fed by ${parent}; depth ${depth ?? "unknown"}`);
}
