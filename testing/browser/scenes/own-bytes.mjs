// A service watermarks each viewer's copy, so the tree has other bytes, which no viewer may get.
// The viewer must leave the tree, and cost the CDN no more than without it.
import { PersonalOrigin } from "../personal_origin.mjs";
import { flawless, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function ownBytes(stage, say) {
  const directory = await stage.folder();
  const origin = await stage.serve(new PersonalOrigin(directory, { marks: true }));
  await stage.channel("marked-copies", origin);
  // The signer reads nothing for a viewer who is alone.
  const other = await stage.native();
  const source = origin.playlist("marked-copies", "viewer-1");
  const tab = await player(stage, { source, fed: "for the scene to find out" });
  const problem = () => tab.evaluate("window.state.problem");
  await until("it has asked a node", async () => (await problem()) === undefined);
  const isOut = () => tab.evaluate("window.espalier.statistics() === undefined");
  await until("it has left the tree", isOut);
  await other.end();
  const bytes = () => tab.evaluate("window.state.bytes");
  const from = origin.carried.get("marked-copies");
  const played = await bytes();
  await playOn([tab], 6);
  const carried = (origin.carried.get("marked-copies") - from) / ((await bytes()) - played);
  const files = origin.sent.get("viewer-1");
  const twice = files.length - new Set(files).size;
  say(`out of the tree; the CDN sends ${(carried * 100).toFixed(0)} % of what it plays,`);
  say(`  ${twice} segments twice since it was opened`);
  if (!(await isOut())) throw new Error("it returned at once");
  if (carried > 1.3) throw new Error("it costs more than without the tree");
  await flawless(stage, [tab], origin);
}
