// Espalier: a node with its signer, and the packages for browsers. The signer reads the stream
// once. The CDN recognizes it by its name and does not count it as audience.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Orchestrator } from "../../../../testing/browser/orchestrator.mjs";
import { Program } from "../../../../testing/browser/processes.mjs";
import { PROGRAMS } from "../../lib/origin.mjs";
import { Relay } from "../../lib/relay.mjs";
import { Natives } from "./natives.mjs";

const CHANNEL = "compare";

/** What a new user has: no policy, and viewers decide themselves how much they upload. */
export const variants = { default: {}, quiet: { policy: "share_when_needed = true" } };

export async function start({ origin, playlist, directory, natives }, variant) {
  const node = await Orchestrator.create(directory, "127.0.0.1", { programs: PROGRAMS });
  const relay = new Relay();
  await relay.start(origin.host, node.port);
  const policy = join(directory, "policy.toml");
  await writeFile(policy, variants[variant]?.policy ?? "");
  const token = await node.channel(CHANNEL, playlist, "--policy", policy);
  const changes = [];
  const watch = new Program(join(PROGRAMS, "espalier"), ["channel", "watch", CHANNEL], {
    env: node.env,
  });
  const since = Date.now();
  watch.child.stdout.on("data", (lines) =>
    changes.push(`${((Date.now() - since) / 1000).toFixed(1)} s\n${lines}`),
  );
  const endpoint = `http://${origin.host}:${relay.port}`;
  const peers = new Natives();
  await peers.start(natives, endpoint, CHANNEL, token);
  return {
    natives: peers.all.map(({ id, line }) => ({ id, line })),
    lookAtNatives: () => peers.look(),
    options: { endpoint, channel: CHANNEL, token },
    control: {
      kill: () => node.program.kill(),
      restart: () => node.start(),
      counts: () => relay.counts,
    },
    processes: { control: node.program.child.pid, watch: watch.child.pid, ...peers.processes },
    /** Returns what may explain a run: the tree, its changes, and the node's log. */
    explain: async () =>
      [await node.cli("channel", "tree", CHANNEL).catch(String), ...changes, node.program.log].join(
        "\n",
      ),
    async end() {
      await peers.end();
      await watch.end();
      await node.program.end();
      relay.end();
    },
  };
}
