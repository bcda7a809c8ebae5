// hls.js, dash.js and Shaka Player without our client, with the settings in docs/reference/records.md. Each must be
// one viewer, and the estimate of its bytes must be close to what it has loaded in the same time.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { anyPlayer, mpdOf, ownOrigin } from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { until } from "../processes.mjs";

const manual = await readFile(
  new URL("../../../docs/reference/records.md", import.meta.url),
  "utf8",
);
const [lines] = /const target = .*?const cmcd = .*?;/s.exec(manual);
const documented = new Function("url", "isDashJs", `${lines} return cmcd;`);

async function sends(stage, say, name, origin) {
  await stage.channel(`cmcd-${name}`, origin);
  const isDashJs = name === "dashjs";
  const cmcd = documented(`${stage.endpoint}/cmcd/${stage.watched}?token=${stage.token}`, isDashJs);
  const tab = await anyPlayer(stage, name, {
    alone: "",
    settings: JSON.stringify(isDashJs ? { streaming: { cmcd } } : { cmcd }),
    source: isDashJs ? mpdOf(stage.source) : stage.source,
  });
  const reported = async () => {
    const { total } = JSON.parse(await stage.cli("report", stage.watched, "--format", "json"));
    return total.watched_ms > 50_000 && total;
  };
  const total = await until(`a minute of ${name}`, reported, 150);
  const loaded = await tab.evaluate(
    () => window.state.bytes / (performance.now() - window.state.firstFrame),
  );
  const share = total.bytes_from_cdn / total.watched_ms / loaded;
  say(`${name}: ${Math.round(100 * share)} % of its bytes`);
  assert.ok(total.sessions === 1 && Math.abs(share - 1) < 0.2, JSON.stringify(total));
}

export default async function cmcd(stage, say) {
  const origin = await ownOrigin(stage, dash());
  const names = ["hlsjs", "dashjs", "shaka"];
  await Promise.all(names.map((name) => sends(Object.create(stage), say, name, origin)));
}
