// The scenes' network: one bridge, and a line to it for each slow viewer.
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Namespace, limit, run } from "./namespaces.mjs";

/** The address of everything inside this network except slow viewers. */
export const HUB = "10.73.0.1";

/** Prepares the namespace in which this program runs. */
export function makeHub() {
  return run(
    "ip link add hub type bridge",
    `ip address add ${HUB}/16 dev hub`,
    "ip link set hub up",
    // A bridge that has lost its last port has no carrier, and Chromium then reports that it is offline.
    "ip link add port type veth peer name plug",
    "ip link set port master hub up",
    "ip link set plug up",
    // Chromium uses only the address of its default route for links, and looks up mDNS names there.
    "ip route add default via 10.73.255.254",
  );
}

/** A viewer's own connection to the network, with a rate that can be changed. */
export class Line extends Namespace {
  static #made = 0;

  /** With `subnet`, the first three numbers of an address, the hub is a router, which passes no mDNS. */
  static async make(directory, subnet) {
    const [line, number] = [new Line(), ++Line.#made];
    if (subnet) {
      await line.create(`line${number}`, `${subnet}.2/24`, `${subnet}.1`);
      await run(`ip address add ${subnet}.1/24 dev ${line.device}`);
      await writeFile("/proc/sys/net/ipv4/ip_forward", "1");
    } else {
      await line.create(`line${number}`, `10.73.1.${number}/16`, HUB);
      await run(`ip link set ${line.device} master hub`);
    }
    await line.prepareBrowser(directory);
    return line;
  }

  /** Writes the `program` that starts Chromium in this namespace. */
  prepareBrowser(directory) {
    this.program = join(directory, `in-${this.device}`);
    const script = `#!/bin/sh\nexec ${this.command().join(" ")} "$CHROMIUM" "$@"\n`;
    return writeFile(this.program, script, { mode: 0o755 });
  }

  /** Limits the rate towards the viewer, in Mbit/s. */
  carry(mbps) {
    return run(limit(this.device, mbps, 300));
  }
}
