// A separate network for the scenes. It disappears with the processes in it, and does not touch
// the machine's own network.
import { spawn, spawnSync } from "node:child_process";
import { chmod, readlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { until } from "./processes.mjs";

/** The address of everything inside this network except slow viewers. */
export const HUB = "10.73.0.1";
const INSIDE = "ESPALIER_WEB_INSIDE";

const run = (...words) => {
  const { status, stderr } = spawnSync(words[0], words.slice(1), { encoding: "utf8" });
  if (status !== 0) throw new Error(`${words.join(" ")}: ${stderr}`);
};

/** Runs this program again in a network namespace. Returns true if it already runs in one. */
export async function enter() {
  if (process.env[INSIDE]) {
    run("ip", "link", "set", "lo", "up");
    run("ip", "link", "add", "hub", "type", "bridge");
    run("ip", "address", "add", `${HUB}/16`, "dev", "hub");
    run("ip", "link", "set", "hub", "up");
    // A bridge that has lost its last port has no carrier, and Chromium then reports that it is offline.
    run("ip", "link", "add", "port", "type", "veth", "peer", "name", "plug");
    run("ip", "link", "set", "port", "master", "hub", "up");
    run("ip", "link", "set", "plug", "up");
    // Chromium uses only the address of its default route for links, and looks up mDNS names there.
    run("ip", "route", "add", "default", "via", "10.73.255.254");
    return true;
  }
  const ways = [
    ["unshare", "--net"],
    ["unshare", "--user", "--map-root-user", "--net"],
    ["sudo", "-n", "-E", "unshare", "--net"],
  ];
  const way = ways.find(
    ([program, ...words]) =>
      spawnSync(program, [...words, "ip", "link", "set", "lo", "up"]).status === 0,
  );
  if (!way) throw new Error("scenes need network namespaces: root, sudo -n, or user namespaces");
  const [program, ...words] = [...way, process.execPath, ...process.argv.slice(1)];
  const child = spawn("setpriv", ["--pdeathsig", "TERM", program, ...words], {
    stdio: "inherit",
    env: { ...process.env, [INSIDE]: "1" },
  });
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => child.kill(signal));
  process.exitCode = await new Promise((resolve) =>
    child.once("close", (code) => resolve(code ?? 1)),
  );
  return false;
}

/** A viewer's own connection to the network, with a rate that can be changed. */
export class Line {
  static #made = 0;

  static async make(directory) {
    const line = new Line();
    line.number = ++Line.#made;
    line.outer = `line${line.number}`;
    // This process keeps the namespace alive until it is killed.
    line.holder = spawn("setpriv", [
      "--pdeathsig",
      "KILL",
      "unshare",
      "--net",
      "sleep",
      "infinity",
    ]);
    const { pid } = line.holder;
    const ours = await readlink("/proc/self/ns/net");
    await until("a namespace", async () => (await readlink(`/proc/${pid}/ns/net`)) !== ours);
    const inside = (...words) => run("nsenter", "-t", String(pid), "-n", ...words);
    run(
      ..."ip link add".split(" "),
      line.outer,
      ..."type veth peer name eth0 netns".split(" "),
      String(pid),
    );
    run("ip", "link", "set", line.outer, "master", "hub", "up");
    inside("ip", "link", "set", "lo", "up");
    inside("ip", "address", "add", `10.73.1.${line.number}/16`, "dev", "eth0");
    inside("ip", "link", "set", "eth0", "up");
    inside("ip", "route", "add", "default", "via", HUB);
    line.program = join(directory, `in-${line.outer}`);
    await writeFile(line.program, `#!/bin/sh\nexec nsenter -t ${pid} -n "$CHROMIUM" "$@"\n`);
    await chmod(line.program, 0o755);
    return line;
  }

  /** Limits the rate towards the viewer, in Mbit/s. */
  carry(mbps) {
    const words = `tc qdisc replace dev ${this.outer} root tbf rate ${mbps}mbit burst 32kb latency 300ms`;
    run(...words.split(" "));
  }

  end() {
    this.holder.kill("SIGKILL");
  }
}
