// Links are signed for each viewer, and expire. The tree must carry as much of the programme as if
// all viewers had the same URLs. Each viewer must get the right bytes, and never use an expired
// link or that of another viewer. The signer's playlist is late, so most viewers see a segment first.
import { PersonalOrigin } from "../personal_origin.mjs";
import { Tally, flawless, honest, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

const LIFETIME_S = 20;
/** With `SAME=1`, all viewers get the same URLs, for comparison. */
const VIEWERS = [1, 2, 3, 4].map((number) => (process.env.SAME ? "all" : `viewer-${number}`));

export default async function ownLinks(stage, say) {
  const directory = await stage.folder();
  const origin = await stage.serve(
    new PersonalOrigin(directory, { lifetime: LIFETIME_S, lateMs: 1_200 }),
  );
  await stage.channel("signed-links", origin);
  const tabs = [];
  for (const viewer of VIEWERS) {
    const fed = tabs.length > 0 ? "by a peer" : "by the CDN";
    tabs.push(await player(stage, { source: origin.playlist("signed-links", viewer), fed }));
  }
  await playOn(tabs, 2);
  const tally = await Tally.start(stage, tabs, origin);
  const start = performance.now();
  await until("links have expired", () => performance.now() - start > 3 * LIFETIME_S * 1000);
  const offload = await tally.offload();
  const refused = JSON.stringify([...origin.refused]);
  say(`offload ${offload} %, requests refused: ${refused}`);
  if (origin.refused.size > 0) throw new Error(`links were refused: ${refused}`);
  if (offload < 60) throw new Error("the tree carries too little");
  await honest(stage, say, origin);
  await flawless(stage, tabs, origin);
}
