// Simulates a home connection: a network namespace behind a veth pair, with a token
// bucket in each direction. The namespace exists as long as the process in it, so nothing
// is left behind after a failure.
import { readFile, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { Namespace, limit, run } from "../../../testing/browser/namespaces.mjs";
import { Program, until } from "../../../testing/browser/processes.mjs";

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
  await run(`ip address replace ${HUB}/32 dev lo`);
  await writeFile("/proc/sys/net/ipv4/ip_forward", "1");
}

let made = 0;

export class Home extends Namespace {
  number = (made += 1);
  subnet = `198.18.${this.number % 250}`;
  address = `${this.subnet}.2`;

  /**
   * Opens the connection. Rates are in Mbit/s. The router queues `queueMs` in each direction. After
   * a pause, `burstMs` pass at once before the rate applies, or else 32 KiB. `far` has the round trip
   * `ms` between two such homes, the share of the packets between them that are `lost`, and whether
   * the line has the varying delay of `wifi`.
   */
  async open({ up, down, queueMs = 100, burstMs, far }) {
    this.far = far;
    await this.create(`home${this.number}`, `${this.address}/24`, `${this.subnet}.1`);
    const bucket = (device, rate) =>
      limit(device, rate, queueMs, burstMs && Math.max(LEAST_BURST, (rate * 1000 * burstMs) / 8));
    await run(`ip address add ${this.subnet}.1/24 dev ${this.device}`, bucket(this.device, down));
    // Most devices at home send with a control that backs off when packets are lost.
    await this.inside(
      "echo reno > /proc/sys/net/ipv4/tcp_congestion_control",
      bucket("uplink", up),
    );
  }

  async connect() {
    const { far, device } = this;
    if (!far) return super.connect();
    const settings = [far.ms / 4, far.lost].map(String).concat(far.wifi ? "--wifi" : []);
    this.line = new Program("python3", [FAR_LINE, `${device}-end`, device, ...settings]);
    await this.line.announced("LINE");
    return run(`ip link set ${device}-end name uplink netns ${this.pid}`);
  }

  /** Returns the number of bytes that the home has sent, with all headers. */
  sentBytes() {
    return this.#counter(0);
  }

  /** The same for what it has received. */
  receivedBytes() {
    return this.#counter(8);
  }

  async #counter(column) {
    const line = (await readFile("/proc/net/dev", "utf8"))
      .split("\n")
      .find((text) => text.trim().startsWith(`${this.device}:`));
    return Number(line?.split(":")[1].trim().split(/\s+/)[column]);
  }

  async close() {
    await this.line?.kill();
    await super.close();
    // The kernel removes the veth pair a little later, and another home may use the same subnet.
    const gone = () =>
      run(`ip link show ${this.device}`).then(
        () => false,
        () => true,
      );
    await until("its connection is gone", gone);
  }
}
