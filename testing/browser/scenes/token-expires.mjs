// A viewer's token expires while it watches, and it must stay in the tree. If it joins again with
// the expired token, it must be refused, and play from the CDN until the page has a new one. The
// page's callback throws each time, which must change nothing.
import { fedBy, flawless, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

const LIFETIME_S = 15;
/** How much the clocks may differ, in seconds. Until then a node accepts the expired token. */
const SKEW_S = 10;

export default async function tokenExpires(stage, say) {
  await stage.native();
  const valid = stage.token;
  const issued = performance.now();
  const words = ["token", "issue", "--channel", stage.watched, "--ttl", `${LIFETIME_S}s`];
  stage.token = (await stage.cli(...words)).trim();
  const tab = await player(stage, { careless: true });
  const age = () => (performance.now() - issued) / 1000;
  await until("the token has expired", () => age() > LIFETIME_S + SKEW_S + 1);
  await playOn([tab], 3);
  if (!(await fedBy(tab))) throw new Error("it was removed from the tree");
  say(`in the tree with a token that expired ${(age() - LIFETIME_S).toFixed(0)} s ago`);

  const problem = () => tab.evaluate(() => window.state.problem);
  const rejoin = () =>
    tab.evaluate(() => {
      window.player.setConsent("off");
      window.player.setConsent("share");
    });
  await rejoin();
  await until("it is refused", async () => (await problem())?.includes("expired"));
  say(`refused: ${await problem()}`);
  await playOn([tab], 5);
  await tab.evaluate((token) => (window.token = token), valid);
  await until("it is in the tree again", () => fedBy(tab));
  await playOn([tab], 3);
  await flawless(stage, [tab]);
}
