// Simulates a home connection: a network namespace behind a veth pair, with a token
// bucket in each direction. The namespace exists as long as the process in it, so nothing
// is left behind after a failure.
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Program, until } from "../../../web/e2e/processes.mjs";

const run = promisify(execFile);
/**
 * The address of the servers for all homes. It is from the range for benchmarks (RFC 2544) and
 * exists only in this namespace.
 */
export const HUB = "198.18.255.1";

/** A token bucket must have room for a packet. This is room for two, in bytes. */
const LEAST_BURST = 3_028;
const FAR_LINE = fileURLToPath(new URL("far-line.py", import.meta.url));

/** Prepares the namespace in which this program runs. */
export async function makeHub() {
  await run("ip", ["link", "set", "lo", "up"]);
  await run("ip", ["addr", "replace", `${HUB}/32`, "dev", "lo"]);
  await run("sh", ["-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"]);
}

let made = 0;

export class Home {
  constructor() {
    made += 1;
    this.device = `home${made}`;
    this.subnet = `198.18.${made % 250}`;
    this.address = `${this.subnet}.2`;
  }

  /**
   * Opens the connection. Rates are in Mbit/s. The router queues `queueMs` in each direction. After
   * a pause, `burstMs` pass at once before the rate applies, or else 32 KiB. `far` has the round trip
   * `ms` between two such homes, and the share of the packets between them that are `lost`.
   */
  async open({ up, down, queueMs = 100, burstMs, far }) {
    this.holder = new Program("unshare", [
      "--net",
      "sh",
      "-c",
      "echo HOME=open; exec sleep infinity",
    ]);
    await this.holder.announced("HOME");
    this.pid = String(this.holder.child.pid);
    await this.#connect(far);
    await run("ip", ["addr", "add", `${this.subnet}.1/24`, "dev", this.device]);
    await run("ip", ["link", "set", this.device, "up"]);
    const inside = (...command) => run("nsenter", ["--net", "--target", this.pid, ...command]);
    await inside("ip", "link", "set", "lo", "up");
    await inside("ip", "addr", "add", `${this.address}/24`, "dev", "uplink");
    await inside("ip", "link", "set", "uplink", "up");
    await inside("ip", "route", "add", "default", "via", `${this.subnet}.1`);
    // Most devices at home send with a control that backs off when packets are lost.
    await inside("sh", "-c", "echo reno > /proc/sys/net/ipv4/tcp_congestion_control");
    const bucket = (device, rate) => {
      const burst = burstMs ? Math.max(LEAST_BURST, (rate * 1000 * burstMs) / 8) : 32 << 10;
      const queue = `tbf rate ${rate}mbit burst ${burst} latency ${queueMs}ms`;
      return `tc qdisc add dev ${device} root ${queue}`.split(" ");
    };
    await inside(...bucket("uplink", up));
    await run("tc", bucket(this.device, down).slice(1));
  }

  /** Creates the device at the hub, and the device `uplink` in the home. */
  async #connect(far) {
    const inHome = ["name", "uplink", "netns", this.pid];
    if (!far) return run("ip", ["link", "add", this.device, "type", "veth", "peer", ...inHome]);
    const end = `${this.device}-end`;
    const settings = [far.ms / 4, far.lost].map(String);
    this.line = new Program("python3", [FAR_LINE, end, this.device, ...settings]);
    await this.line.announced("LINE");
    return run("ip", ["link", "set", end, ...inHome]);
  }

  /** Returns the command that runs a program in this home. */
  command(...words) {
    return ["nsenter", "--net", "--target", this.pid, ...words];
  }

  /** Returns the number of bytes that the home has sent, with all headers. */
  async sentBytes() {
    const line = (await readFile("/proc/net/dev", "utf8"))
      .split("\n")
      .find((text) => text.trim().startsWith(`${this.device}:`));
    return Number(line?.split(":")[1].trim().split(/\s+/)[0]);
  }

  async close() {
    await this.line?.kill();
    await this.holder?.kill();
    // The kernel removes the veth pair a little later, and another home may use the same subnet.
    const gone = () =>
      run("ip", ["link", "show", this.device]).then(
        () => false,
        () => true,
      );
    await until("its connection is gone", gone);
  }
}
