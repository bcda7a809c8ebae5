// A viewer must leave the tree when its page is closed. If the browser keeps the page and shows it
// again, the viewer must return.
import { fedBy, flawless, idOf, player, playOn } from "../players.mjs";
import { until } from "../processes.mjs";

export default async function leaves(stage, say) {
  const native = await stage.native();
  const tab = await player(stage);
  const id = await idOf(tab);
  const members = async () =>
    JSON.parse(await stage.cli("channel", "tree", stage.watched, "--format", "json")).map(
      ({ peer }) => peer,
    );
  // A session that only becomes silent is kept for ten seconds. A shorter time proves that the
  // page has sent a `Leave`.
  const gone = async (since) => {
    await until("it has sent a Leave", async () => !(await members()).includes(id), 8);
    return `${((performance.now() - since) / 1000).toFixed(1)} s`;
  };
  // Playwright's browsers keep no pages, so this sends the events that other browsers send.
  const transition = (name) =>
    tab.evaluate((name) => {
      window.dispatchEvent(new window.PageTransitionEvent(name, { persisted: true }));
    }, name);
  await transition("pagehide");
  const kept = await gone(performance.now());
  await transition("pageshow");
  await until("it is back", async () => (await fedBy(tab)) === native.id);
  await playOn([tab], 3);
  await flawless(stage, [tab]);
  const left = performance.now();
  await tab.goto("about:blank");
  say(`out of the tree ${kept} after it was hidden, ${await gone(left)} after it was left`);
}
