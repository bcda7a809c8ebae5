// Four viewers and the signer get different advertisements in the middle of the programme. Each
// viewer must play its own advertisements, and get the programme from the tree.
import { PersonalOrigin } from "../personal_origin.mjs";
import { flawless, honest, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function ownAds(stage, say) {
  const directory = await stage.folder();
  const origin = await stage.serve(
    new PersonalOrigin(directory, { ads: { every: 14, length: 3 } }),
  );
  await stage.channel("inserted-ads", origin);
  const tabs = [];
  for (const viewer of ["viewer-1", "viewer-2", "viewer-3", "viewer-4"]) {
    const fed = tabs.length > 0 ? "by a peer" : "by the CDN";
    tabs.push(await player(stage, { source: origin.playlist("inserted-ads", viewer), fed }));
  }
  // A break of three segments, and six that show that the programme is the same for all.
  await playOn(tabs, 9);
  const fragments = () => Promise.all(tabs.map((tab) => tab.evaluate("window.state.fragments")));
  const before = (await fragments()).map((all) => all.length);
  const carried = () => origin.programme.get("inserted-ads");
  const from = carried();
  const since = async () => (await fragments()).map((all, index) => all.slice(before[index]));
  const isAd = ({ uri }) => /\/ad\d/.test(uri);
  await until("everybody has seen an advertisement", async () =>
    (await since()).every((all) => all.filter(isAd).length >= 3),
  );
  await playOn(tabs, 5);
  const programme = (await since()).flat().filter((one) => !isAd(one));
  const bytes = programme.reduce((sum, one) => sum + one.bytes, 0);
  const offload = 100 * (1 - (carried() - from) / bytes);
  say(`offload of the programme ${offload.toFixed(1)} %`);
  if (offload < 60) throw new Error("the tree carries too little of the programme");
  await flawless(stage, tabs, origin);
  await honest(stage, say, origin);
}
