// The node's own player page. It must reveal nothing to others before the viewer has agreed. Then
// it must play from a native peer, serve another page, and show both.
import { writeFile } from "node:fs/promises";
import { until } from "../processes.mjs";
import { accessible, choose, text } from "../watching.mjs";

export default async function page(stage, say) {
  // The viewers stay in a chain. Otherwise the first page becomes the root once its uplink is known.
  const policy = `${stage.directory}/page.toml`;
  await writeFile(policy, "max_children = 1\n");
  await stage.cli("channel", "update", stage.watched, "--policy", policy);
  // With an upload near the stream's rate, one late ping would take its only slot away.
  const native = await stage.native({ upload: "20mbit" });
  const uri = `${stage.endpoint}/watch/page`;
  const size = { viewport: { width: 1280, height: 860 } };
  const first = await stage.tab(`${uri}#token=${stage.node.token}`, size);
  const playing = (tab) =>
    until("it plays", () =>
      tab.evaluate(
        () => document.querySelector("#video").getVideoPlaybackQuality().totalVideoFrames > 30,
      ),
    );

  await playing(first);
  if (
    (await text(first, "children")) !== "0" ||
    (await first.evaluate(() => document.location.hash))
  )
    throw new Error("it joined a tree too early, or the address still contains the token");
  const told = await first.evaluate(() => {
    const calls = performance.getEntriesByType("resource").map(({ name }) => name);
    return window.connections + calls.filter((uri) => uri.includes("PeerService")).length;
  });
  if (told > 0) throw new Error("it contacted others before the viewer agreed");

  await choose(first, "share");
  await until("fed by the native peer", async () => {
    return (await text(first, "place-words")).includes(native.id.slice(0, 8));
  });
  await until("its depth is known", async () => {
    return (await text(first, "place-words")).includes("depth 2");
  });

  // Without Media Source Extensions, a browser plays natively or not at all. In both cases the page
  // must say so, and not join a tree.
  const bare = await stage.tab("about:blank");
  await bare.addInitScript(() => {
    delete window.MediaSource;
    delete window.ManagedMediaSource;
  });
  await bare.goto(`${uri}#token=${stage.node.token}`);
  await until("it says what it can do", async () => {
    return (await text(bare, "state")).includes("this browser");
  });
  say(await text(bare, "state"));
  if ((await bare.evaluate(() => window.connections)) > 0) throw new Error("it joined a tree");
  await bare.close();

  // A viewer token is enough to log in, and the keyboard is enough to use the page.
  const second = await stage.tab(uri, size);
  await second.waitForSelector("#token");
  await second.fill("#token", stage.token);
  await second.keyboard.press("Enter");
  await second.locator("summary").press("Enter");
  await second.locator("[value=receive]").press("Space");
  await playing(second);
  await until("the first page serves the second", async () => {
    return (
      (await text(first, "children")) === "1" && (await text(first, "to-peers")).includes("MB")
    );
  });
  await until("bytes from other viewers", async () => {
    return (await text(first, "from-peers")).includes("MB");
  });
  await until("the second page shows this too", async () => {
    return (await text(second, "from-peers")).includes("MB");
  });
  for (const tab of [first, second]) {
    const [words, peers, cdn, stalls, corrupt] = await Promise.all(
      ["place-words", "from-peers", "from-cdn", "stalls", "corrupt"].map((id) => text(tab, id)),
    );
    say(`${words} ${peers} from viewers, ${cdn} from the CDN, ${stalls} stalls`);
    if (stalls !== "0" || corrupt !== "0") throw new Error("it stalled, or had a corrupt chunk");
    const refused = tab.log.filter((line) => /Content Security|Error/.test(line));
    if (refused.length > 0) throw new Error(refused.join("\n"));
  }
  await accessible(second);
}
