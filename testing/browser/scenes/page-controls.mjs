// The player page's menus, shortcuts and way back to live, with a vertical video in HLS and in DASH.
import assert from "node:assert/strict";
import { mpdOf, ownOrigin } from "../any_player.mjs";
import { dash } from "../origin.mjs";
import { until } from "../processes.mjs";
import { accessible, guest, shows, text } from "../watching.mjs";

const PICTURES = new URL("../../../target/pictures/player/", import.meta.url).pathname;
/** Two renditions, which are the streams 0 and 2, and two languages, which are 1 and 3. */
const STREAM = dash(
  "-map 0:v -map 1:a -s:v:0 180x320 -s:v:1 90x160 -aspect 9:16 -b:v:1 200k -maxrate:v:1 200k " +
    "-metadata:s:a:0 language=en -metadata:s:a:1 language=de -adaptation_sets id=0,streams=v_id=1,streams=1_id=2,streams=3",
  600,
);

/** Adds a playlist of subtitles, each of whose segments has the same endless cue. */
async function addCaptions(tab) {
  const rewrite = (name, from, change) =>
    tab.route(`**/${name}`, async (route) => {
      const answer = await fetch(new URL(from, route.request().url()));
      await route.fulfill({ body: change(await answer.text()) });
    });
  const track = '#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID="s",NAME="English",URI="words.m3u8"';
  await rewrite(
    "master.m3u8",
    "master.m3u8",
    (text) => text.replaceAll("STREAM-INF:", '$&SUBTITLES="s",') + track,
  );
  await rewrite("words.m3u8", "media_0.m3u8", (text) =>
    text.replace(/#EXT-X-MAP.*/, "").replaceAll(".m4s", ".vtt"),
  );
  await tab.route("**/*.vtt", (route) =>
    route.fulfill({ body: "WEBVTT\n\n00:00.000 --> 59:00.000\nGoal!\n" }),
  );
  await tab.reload();
}

async function operate(tab) {
  const video = (expression) => tab.evaluate(`document.querySelector("video").${expression}`);
  await shows(tab);
  for (const height of [160, 320]) {
    const value = await tab.locator("option", { hasText: `${height}p` }).getAttribute("value");
    await tab.getByLabel("Quality").selectOption(value);
    await shows(tab, height);
  }
  assert.ok((await video("clientHeight")) > 500, "a vertical video uses a phone's height");
  await Promise.all([
    tab.waitForRequest(/chunk-stream3/),
    tab.getByLabel("Audio", { exact: true }).press("ArrowDown"),
  ]);

  await tab.locator("#video").press("m");
  assert.equal(await video("muted"), true);
  await tab.keyboard.press("f");
  await until("full screen", () => tab.evaluate("document.fullscreenElement?.id === 'screen'"));
  await tab.keyboard.press("f");
  await tab.keyboard.press("Space");
  const position = await video("currentTime");
  const end = await video("seekable.end(0)");
  await until("the stream goes on", async () => (await video("seekable.end(0)")) > end + 10);
  await tab.getByRole("button", { name: "Back to live" }).press("Space");
  assert.ok((await video("currentTime")) > position + 5);
  await shows(tab);
  await until("it is live", async () => (await text(tab, "live")) === "LIVE");
}

export default async function pageControls(stage) {
  await stage.channel("controls", await ownOrigin(stage, STREAM));
  const link = `${stage.endpoint}/watch/controls#token=${stage.token}`;
  const tab = await guest(stage, link, { consent: "off" });
  await operate(tab);
  await addCaptions(tab);
  await tab.getByLabel("Captions").selectOption("English");
  await until("a caption", () =>
    tab
      .locator("#video")
      .evaluate((element) =>
        [...element.textTracks].some(
          ({ mode, activeCues }) => mode === "showing" && activeCues.length > 0,
        ),
      ),
  );
  await tab.locator("#live").hover();
  await accessible(tab);
  await tab.screenshot({ path: `${PICTURES}phone-vertical.png` });
  await tab.close();
  await operate(await guest(stage, `${link}&source=${mpdOf(stage.source)}`, { consent: "off" }));
}
