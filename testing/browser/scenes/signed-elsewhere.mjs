// The channel has a separate signer beside the packager. Browsers must get its statements from the
// node, and not call the signer.
import { join } from "node:path";
import { fedBy, flawless, idOf, player, playOn, statistics } from "../players.mjs";
import { PROGRAMS, Program, until } from "../processes.mjs";

export default async function signedElsewhere(stage, say) {
  const id = "with-a-signer";
  const words = ["--origin", stage.origin.playlist(id), "--listen", "127.0.0.1:0"];
  words.push("--key", join(stage.directory, "signer.pem"));
  const signer = new Program(join(PROGRAMS, "espalier-signer"), words);
  stage.peers.push(signer);
  const uri = await signer.announced("ESPALIER_SIGNER");
  await stage.channel(id, stage.origin, "--signer", uri);
  const root = await player(stage, { fed: "by the CDN" });
  const child = await player(stage);
  const parent = await idOf(root);
  await until("the first feeds the second", async () => (await fedBy(child)) === parent);
  await playOn([root, child], 5);
  await flawless(stage, [root, child]);
  const called = await root.evaluate(() =>
    performance.getEntriesByType("resource").map(({ name }) => name),
  );
  if (called.some((name) => name.startsWith(uri))) throw new Error("it called the signer");
  const { objectsCompleted } = await statistics(root);
  say(`${objectsCompleted} segments verified; the signer was not called`);
}
