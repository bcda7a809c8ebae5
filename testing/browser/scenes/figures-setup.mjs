// A crowd of 30 at the site from `espalier setup`, on a shaped uplink. Half of them do not share.
import { mkdir, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { ACME, Machine, NAME, printedBySetup } from "../machine.mjs";
import { encoder } from "../media_servers.mjs";
import { limit, run } from "../namespaces.mjs";
import { HUB } from "../network.mjs";
import { PlainPlayer } from "../plain_player.mjs";
import { PROGRAMS, until } from "../processes.mjs";
import { RUNS, printTable, summary } from "../runs.mjs";
import { shows } from "../watching.mjs";

const PICTURES = fileURLToPath(new URL("../../../target/pictures/crowd/", import.meta.url));
const STREAM = "-g 50 -b:v 1000k -maxrate 1000k -bufsize 100k";
/** It carries twelve viewers. The uplink is wider, so that a load above the budget shows. */
const BUDGET_MBPS = 13;
const UPLINK_MBPS = 18;
/** Two browsers are there first, and a third comes last. The others arrive in between. */
const OTHERS = 27;
const ARRIVAL_S = 60;
const SECONDS = 120;
const COLUMNS = [
  "peak load, % of the budget",
  "stalled, s",
  "peers that play, of 14",
  "other players that play, of 13",
];

/** Starts a native peer that knows the machine's name and authority. Returns its playlist's URL. */
async function nativePeer(stage, folder) {
  const script = `mount --bind ${folder}/hosts /etc/hosts && exec "$@"`;
  const words = `play --orchestrator https://${NAME} --channel stream --listen 127.0.0.1:0 --bind ${HUB} --upload 10mbit --ca ${folder}/root.crt`;
  const command = [resolve(PROGRAMS, "espalier-peer"), ...words.split(" ")];
  const env = { ...process.env, SSL_CERT_FILE: `${folder}/root.crt` };
  const peer = stage.start("unshare", ["--mount", "sh", "-c", script, "-", ...command], { env });
  return peer.announced("ESPALIER_URL");
}

/** Returns the most that the machine has sent in any ten seconds, in Mbit/s. */
async function peakLoad(machine) {
  const sent = [];
  for (const begun = Date.now(); sent.length <= SECONDS;) {
    sent.push(await machine.line.sentBytes());
    await sleep(begun + sent.length * 1_000 - Date.now());
  }
  return Math.max(...sent.slice(10).map((bytes, at) => ((bytes - sent[at]) * 8) / 10e6));
}

async function page(stage, link, browser) {
  const tab = await stage.tab(link, { viewport: { width: 390, height: 700 } }, browser);
  await tab.locator("#video").evaluate((video) => {
    window.stalledMs = 0;
    window.setInterval(() => {
      if (video.played.length > 0 && video.readyState < 3) window.stalledMs += 100;
    }, 100);
  });
  return tab;
}

async function play(stage, say, machine) {
  const folder = await stage.folder();
  await mkdir(PICTURES, { recursive: true });
  await writeFile(`${folder}/hosts`, `${machine.line.address} ${NAME}\n`);
  await writeFile(`${folder}/root.crt`, machine.authority);
  await machine.run("install /mediamtx /usr/local/bin");
  const site = printedBySetup(
    await machine.run(`espalier setup ${NAME} --acme ${ACME} --capacity ${BUDGET_MBPS}`),
  );
  await machine.line.inside(limit("uplink", UPLINK_MBPS, 100));
  (await encoder(stage, "320x180", STREAM))(site.rtmp);
  const browser = await machine.browser();
  const tabs = [await page(stage, site.link, browser), await page(stage, site.link, browser)];
  await Promise.all(tabs.map((tab) => shows(tab)));
  await tabs[0].screenshot({ path: `${PICTURES}quiet.png` });

  const player = (url, options) => {
    stage.servers.push(new PlainPlayer(url, options));
    return stage.servers.at(-1);
  };
  const arrive = async (n) => {
    await sleep((n * ARRIVAL_S * 1_000) / OTHERS);
    if (n % 2 === 0) return player(await nativePeer(stage, folder));
    const localAddress = `198.18.${n}.1`;
    await run(`ip address replace ${localAddress}/32 dev lo`);
    const lookup = (_name, _options, found) => found(null, machine.line.address, 4);
    const source = `https://${NAME}/live/stream/index.m3u8`;
    return player(source, { ca: machine.authority, lookup, localAddress, family: 4 });
  };
  const answer = async () => {
    await until("the pages ask", () => tabs[0].locator("#hint").isVisible());
    await tabs[0].screenshot({ path: `${PICTURES}sharing.png` });
    await tabs[0].locator("#hint").getByText("Start sharing").click();
    await tabs[1].locator("#hint").getByText("Watch without sharing").click();
    await Promise.all(arrivals);
    tabs.push(await page(stage, site.link, browser));
    await sleep(3_000);
    await tabs[2].screenshot({ path: `${PICTURES}full.png` });
  };
  const arrivals = Array.from({ length: OTHERS }, (_, n) => arrive(n));
  const [peak, , ...players] = await Promise.all([peakLoad(machine), answer(), ...arrivals]);
  say(await machine.run("espalier channel origin stream"));

  const seen = players.map((player) => player.end());
  const inPages = await Promise.all(tabs.map((tab) => tab.evaluate("window.stalledMs")));
  const stalledMs = [...inPages, ...seen.map((one) => one.stalledMs)].reduce((a, b) => a + b);
  const watching = (kind) => seen.filter((one, n) => n % 2 === kind && one.hasPlayed).length;
  return [(100 * peak) / BUDGET_MBPS, stalledMs / 1_000, watching(0), watching(1)];
}

export default async function setup(stage, say) {
  const runs = [];
  while (runs.length < RUNS) {
    await Machine.use(stage, say, async (machine) => runs.push(await play(stage, say, machine)));
    await stage.tidy();
  }
  const cell = (title, at) =>
    summary(
      runs.map((run) => run[at]),
      Number(title === "stalled, s"),
    );
  printTable(COLUMNS, [COLUMNS.map(cell)]);
}
