// A device behind a home router, which has a NAT, a firewall and perhaps miniupnpd.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { run } from "./namespaces.mjs";
import { Line } from "./network.mjs";
import { until } from "./processes.mjs";

/** The rules that leave only one protocol of miniupnpd. PCP's requests begin with the version 2. */
const ONLY = {
  PCP: "udp dport 1900 drop; udp dport 5351 @th,64,8 != 2 drop",
  "NAT-PMP": "udp dport 1900 drop; udp dport 5351 @th,64,8 2 drop",
  UPnP: "udp dport 5351 drop",
};

let made = 0;

/**
 * Returns a device behind a symmetric NAT. The router `maps` ports with this protocol. If it `claims`
 * another public address than its own, it looks like a router behind a second NAT.
 */
export async function home(stage, { blocksUdp = false, maps, claims } = {}) {
  // miniupnpd refuses private and reserved addresses. Nothing leaves the scenes' namespace.
  const [wan, lan, port] = [`11.0.${++made}`, `192.168.${made}`, `lan${made}`];
  const [router, device] = [await Line.make(stage.directory, wan), new Line()];
  stage.lines.push(router, device);
  await device.create(port, `${lan}.2/24`, `${lan}.254`);
  await device.prepareBrowser(stage.directory);
  await run(`ip link set ${port} netns ${router.pid}`);
  await router.inside(
    "echo 1 > /proc/sys/net/ipv4/ip_forward",
    `ip address add ${lan}.254/24 dev ${port}`,
    `ip link set ${port} up`,
    `nft 'table inet filter {
      chain miniupnpd {}
      chain prerouting_miniupnpd {}
      chain postrouting_miniupnpd {}
      chain inward { type nat hook prerouting priority 0; jump prerouting_miniupnpd; }
      chain outward { type nat hook postrouting priority 0; oif uplink masquerade fully-random; }
      chain own { type filter hook input priority 0; iif uplink drop; ${ONLY[maps] ?? "accept"}; }
      chain passing { type filter hook forward priority 0; meta l4proto udp ${blocksUdp ? "drop" : "accept"}; }
    }'`,
  );
  if (maps) {
    const file = join(await stage.folder(), "miniupnpd.conf");
    const settings = ["ext_ifname=uplink", `listening_ip=${port}`, "enable_natpmp=yes"];
    await writeFile(file, [...settings, `ext_ip=${claims ?? `${wan}.2`}`, ""].join("\n"));
    const [program, ...words] = router.command("miniupnpd", "-d", "-f", file, "-P", `${file}.pid`);
    const daemon = stage.start(program, words);
    await until("miniupnpd listens", () => daemon.log.includes("port 5351"));
  }
  device.mappings = async () =>
    (await router.inside("nft list ruleset")).stdout.match(/dnat/g)?.length ?? 0;
  return device;
}
