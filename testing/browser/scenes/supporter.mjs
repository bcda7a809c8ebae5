// A supporter opens a port at its router, waits for the show, and feeds browsers behind hard NATs.
import assert from "node:assert/strict";
import { join } from "node:path";
import { HUB } from "../network.mjs";
import { stun } from "../orchestrator.mjs";
import { flawless, player, playOn, statistics } from "../players.mjs";
import { PROGRAMS, until } from "../processes.mjs";
import { Router } from "../router.mjs";

const SYMMETRIC = 3;
const NO_UDP = 4;

/** Returns a device behind a symmetric NAT, whose router `maps` ports with this protocol. */
async function home(stage, { blocksUdp = false, maps, claims }) {
  const router = new Router();
  stage.lines.push(router);
  // miniupnpd refuses private and reserved addresses. Nothing leaves the scenes' namespace.
  await router.open({ subnet: `11.0.${router.number}`, nat: "symmetric", blocksUdp });
  const device = await router.addDevice();
  await device.prepareBrowser(stage.directory);
  if (maps) await router.offerMappings(maps, await stage.folder(), claims);
  return Object.assign(device, { router });
}

function support(stage, device, name = stage.watched) {
  const peer = join(PROGRAMS, "espalier-peer");
  const link = `${stage.endpoint}/watch/${name}`;
  const [program, ...words] = device.command(peer, "support", link, "--upload", "50mbit");
  return stage.start(program, words);
}

const says = (peer, pattern) => until(`it says ${pattern}`, () => pattern.exec(peer.log)?.[0]);

async function mapsAndUnmaps(stage, maps) {
  const device = await home(stage, { maps });
  const peer = support(stage, device);
  await says(peer, /reachable at 11\./);
  assert.equal(await device.router.mappings(), 2, maps);
  await peer.end();
  assert.equal(await device.router.mappings(), 0, maps);
}

async function noticesSecondNat(stage) {
  const device = await home(stage, { maps: "PCP", claims: "11.1.1.1" });
  const peer = support(stage, device);
  await says(peer, /behind another NAT[^]*no open port/);
  assert.equal(await device.router.mappings(), 0);
  await peer.end();
}

export default async function supporter(outside, say) {
  const stage = await outside.withNode(await stun(HUB));
  await stage.channel("news", stage.origin, "--public");
  const protocols = ["PCP", "NAT-PMP", "UPnP"].map((maps) => mapsAndUnmaps(stage, maps));
  await Promise.all([...protocols, noticesSecondNat(stage)]);

  const device = await home(stage, { maps: "UPnP" });
  const mistaken = support(stage, device, "nwes");
  assert.equal(await mistaken.ended, 1);
  assert.match(mistaken.log, /no public stream `nwes`/);

  const peer = support(stage, device);
  await says(peer, /public port has changed/);
  await stage.cli("channel", "delete", "news");
  await says(peer, /Waiting for the next show/);
  await stage.channel("news", stage.origin, "--public");
  await says(peer, /On the air/);

  const tabs = [];
  for (const blocksUdp of [false, true]) {
    const browser = await stage.launch({ mdns: true, line: await home(stage, { blocksUdp }) });
    tabs.push(await player(stage, { browser, token: "public" }));
    await until("it is fed", async () => (await statistics(tabs.at(-1))).bytesFromPeers > 1e6);
  }
  const before = await Promise.all(tabs.map(statistics));
  await playOn(tabs, 10);
  await flawless(stage, tabs);
  for (const [index, name] of ["behind a symmetric NAT", "without UDP"].entries()) {
    const now = await statistics(tabs[index]);
    const [peers, cdn] = ["bytesFromPeers", "bytesFromCdn"].map(
      (name) => now[name] - before[index][name],
    );
    const share = Math.round((100 * peers) / (peers + cdn));
    say(`Chromium ${name} got ${share} % from the supporter`);
    assert.ok(share >= 90);
    assert.equal(now.nat, [SYMMETRIC, NO_UDP][index]);
  }
  say(await says(peer, /Sending .* to 2 viewers.*/));
  await peer.end();
  assert.match(peer.log, /You have given [1-9]/);
  assert.equal(await device.router.mappings(), 0);
}
