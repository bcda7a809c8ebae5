// Every ten seconds, one of five viewers closes and another opens. Those that stay must not notice.
import { flawless, player, playOn, Tally } from "../players.mjs";

const VIEWERS = 5;
const TURNS = 3;
/** In percent. One copy for five viewers leaves 80, and each newcomer fills its buffer from the CDN. */
const LEAST_OFFLOAD = 50;

export default async function churn(stage, say) {
  const tabs = [await player(stage, { fed: "by the CDN" })];
  while (tabs.length < VIEWERS) tabs.push(await player(stage, { fed: "" }));
  await playOn(tabs, 1);
  const tally = await Tally.start(stage, tabs);
  for (let turn = 0; turn < TURNS; turn++) {
    // Close the oldest viewer, because it feeds the most others.
    const [gone] = tabs.splice(0, 1);
    await flawless(stage, [gone]);
    await tally.leaves(gone);
    await gone.context().close();
    const newcomer = await player(stage, { fed: "" });
    tally.joins(newcomer);
    tabs.push(newcomer);
    await playOn(tabs, 5);
  }
  await flawless(stage, tabs);
  say(
    `${TURNS} times the oldest of ${VIEWERS} viewers left and another joined, 10 s apart; no stall;`,
  );
  const offload = await tally.offload();
  say(`  offload meanwhile ${offload} %`);
  if (offload < LEAST_OFFLOAD) throw new Error("the tree carries too little");
}
