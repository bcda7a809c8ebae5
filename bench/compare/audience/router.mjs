// A router with a NAT and a firewall, and the devices behind it.
import { Namespace, limit, run } from "../../../testing/browser/namespaces.mjs";
import { Program } from "../../../testing/browser/processes.mjs";
import { Home } from "../lib/home.mjs";

export class Router extends Home {
  lan = `192.168.${this.number % 250}`;
  devices = [];

  async open(line) {
    this.rates = line;
    await super.open({ ...line, burstMs: 5 });
    const chain = (type, hook, rule) =>
      `chain at_${hook} { type ${type} hook ${hook} priority 0; ${rule}; };`;
    const chains = [
      chain(
        "nat",
        "postrouting",
        `oif uplink masquerade ${line.nat === "symmetric" ? "fully-random" : ""}`,
      ),
      chain("filter", "input", "iif uplink drop"),
      chain(
        "filter",
        "forward",
        `oif uplink meta l4proto udp ${line.nat === "no-udp" ? "drop" : "accept"}`,
      ),
    ];
    const forward = `iif uplink meta l4proto { tcp, udp } th dport ${line.port} dnat to ${this.lan}.2`;
    if (line.port) chains.push(chain("nat", "prerouting", forward));
    await this.inside(
      "echo 1 > /proc/sys/net/ipv4/ip_forward",
      "ip link add lan up type bridge",
      `ip address add ${this.lan}.1/24 dev lan`,
      `nft 'table ip router { ${chains.join(" ")} }'`,
    );
    // One process for all changes of the rates, which come each second.
    const [program, ...words] = this.command("tc", "-batch", "-");
    this.shaper = new Program(program, words, { stdio: "pipe" });
  }

  async addDevice() {
    const device = new Namespace();
    const number = this.devices.push(device) + 1;
    const port = `lan${this.number}-${number}`;
    await device.create(port, `${this.lan}.${number}/24`, `${this.lan}.1`);
    await run(`ip link set ${port} netns ${this.pid}`);
    await this.inside(`ip link set ${port} master lan up`);
    return device;
  }

  /** Limits both directions to what a radio carries. With 0, all packets are lost. */
  carry(mbps) {
    if (!this.shaper.running) throw new Error(`tc has ended: ${this.shaper.log}`);
    for (const [device, rate] of [
      ["lan", mbps],
      ["uplink", Math.min(mbps, this.rates.up)],
    ]) {
      const lost = `tc qdisc replace dev ${device} root pfifo limit 0`;
      const command = rate > 0 ? limit(device, rate.toFixed(3), 100, 6_000) : lost;
      this.shaper.child.stdin.write(`${command.replace("tc ", "")}\n`);
    }
  }

  async close() {
    await Promise.all([this.shaper?.kill(), ...this.devices.map((device) => device.close())]);
    await super.close();
  }
}
