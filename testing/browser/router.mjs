// A home router with a NAT, a firewall and perhaps miniupnpd, and the devices behind it.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { limit, run } from "./namespaces.mjs";
import { Home, Line } from "./network.mjs";
import { Program, until } from "./processes.mjs";

/** The rules that leave only one protocol of miniupnpd. PCP's requests begin with the version 2. */
const ONLY = {
  PCP: "udp dport 1900 drop; udp dport 5351 @th,64,8 != 2 drop",
  "NAT-PMP": "udp dport 1900 drop; udp dport 5351 @th,64,8 2 drop",
  UPnP: "udp dport 5351 drop",
};

export class Router extends Home {
  lan = `192.168.${this.number % 250}`;
  devices = [];

  /**
   * Opens the connection, like that of a `Home`. The `nat` may be "symmetric", and the firewall
   * `blocksUdp` or not. `port` is forwarded to the first device.
   */
  async open({ nat, blocksUdp = nat === "no-udp", port, ...connection }) {
    this.up = connection.up;
    await super.open({ ...connection, burstMs: 5 });
    const forwarding = `iif uplink meta l4proto { tcp, udp } th dport ${port} dnat ip to ${this.lan}.2;`;
    const ports = nat === "symmetric" ? "fully-random" : "";
    await this.inside(
      "echo 1 > /proc/sys/net/ipv4/ip_forward",
      "ip link add lan up type bridge",
      `ip address add ${this.lan}.254/24 dev lan`,
      `nft 'table inet filter {
        chain miniupnpd {}
        chain prerouting_miniupnpd {}
        chain postrouting_miniupnpd {}
        chain inward { type nat hook prerouting priority 0; ${port ? forwarding : ""} jump prerouting_miniupnpd; }
        chain outward { type nat hook postrouting priority 0; oif uplink masquerade ${ports}; }
        chain own { type filter hook input priority 0; iif uplink drop; }
        chain passing { type filter hook forward priority 0; oif uplink meta l4proto udp ${blocksUdp ? "drop" : "accept"}; }
      }'`,
    );
  }

  async addDevice() {
    const device = new Line();
    const number = this.devices.push(device) + 1;
    const port = `lan${this.number}-${number}`;
    await device.create(port, `${this.lan}.${number}/24`, `${this.lan}.254`);
    await run(`ip link set ${port} netns ${this.pid}`);
    await this.inside(`ip link set ${port} master lan up`);
    return device;
  }

  /**
   * Lets devices map ports with one protocol: "PCP", "NAT-PMP" or "UPnP". A router that `claims`
   * another public address than its own looks like one behind a second NAT.
   */
  async offerMappings(protocol, directory, claims = this.address) {
    await this.inside(`nft 'table inet filter { chain own { ${ONLY[protocol]}; }; }'`);
    const file = join(directory, "miniupnpd.conf");
    const settings = ["ext_ifname=uplink", "listening_ip=lan", "enable_natpmp=yes"];
    await writeFile(file, [...settings, `ext_ip=${claims}`, ""].join("\n"));
    const [program, ...words] = this.command("miniupnpd", "-d", "-f", file, "-P", `${file}.pid`);
    this.daemon = new Program(program, words);
    await until("miniupnpd listens", () => this.daemon.log.includes("port 5351"));
  }

  /** Returns the number of forwarded ports. */
  async mappings() {
    return (await this.inside("nft list ruleset")).stdout.match(/dnat/g)?.length ?? 0;
  }

  /** Limits both directions to what a radio carries. With 0, all packets are lost. */
  carry(mbps) {
    // One process makes all changes of the rates, which come each second.
    const [program, ...words] = this.command("tc", "-batch", "-");
    this.shaper ??= new Program(program, words, { stdio: "pipe" });
    if (!this.shaper.running) throw new Error(`tc has ended: ${this.shaper.log}`);
    for (const [device, rate] of [
      ["lan", mbps],
      ["uplink", Math.min(mbps, this.up)],
    ]) {
      const lost = `tc qdisc replace dev ${device} root pfifo limit 0`;
      const command = rate > 0 ? limit(device, rate.toFixed(3), 100, 6_000) : lost;
      this.shaper.child.stdin.write(`${command.replace("tc ", "")}\n`);
    }
  }

  async close() {
    const programs = [this.shaper, this.daemon].map((program) => program?.kill());
    await Promise.all([...programs, ...this.devices.map((device) => device.close())]);
    await super.close();
  }
}
