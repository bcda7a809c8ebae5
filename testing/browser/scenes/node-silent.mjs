// A node becomes silent without closing its connections. A viewer must move to the
// next node within seconds.
import { createServer, connect } from "node:net";
import { HUB } from "../network.mjs";
import { honest, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

/** A proxy to the node that can become silent. */
class Way {
  connections = 0;
  isSilent = false;

  async open(endpoint) {
    const { hostname, port } = new URL(endpoint);
    this.server = createServer((near) => {
      this.connections += 1;
      const far = connect(Number(port), hostname);
      for (const [from, to] of [
        [near, far],
        [far, near],
      ]) {
        from.on("data", (bytes) => this.isSilent || to.write(bytes));
        from.on("close", () => this.isSilent || to.destroy());
        from.on("error", () => undefined);
      }
    });
    await new Promise((resolve) => this.server.listen(0, HUB, resolve));
    return `http://${HUB}:${this.server.address().port}`;
  }
}

export default async function nodeSilent(stage, say) {
  const ways = [new Way(), new Way()];
  const endpoints = [];
  for (const way of ways) endpoints.push(await way.open(stage.endpoint));
  try {
    const tab = await player(stage, { endpoints, fed: "by the CDN" });
    await playOn([tab], 1);
    const [used, other] = ways[0].connections > 0 ? ways : ways.toReversed();
    const before = other.connections;
    used.isSilent = true;
    const start = performance.now();
    // Browsers notice a dead connection only after 90 s.
    await until("it asks the next node", () => other.connections > before, 60);
    const away = (performance.now() - start) / 1000;
    await until("it has a session", () => tab.evaluate(() => window.state.problem === undefined));
    await playOn([tab], 3);
    await honest(stage, say);
    say(`at the next node after ${away.toFixed(1)} s`);
  } finally {
    for (const { server } of ways) server.close();
  }
}
