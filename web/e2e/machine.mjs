// A clean Debian that systemd has booted, with a name in the DNS and an ACME server beside it. It needs root.
import { execFile } from "node:child_process";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { get } from "node:https";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { run } from "./namespaces.mjs";
import { HUB, Line } from "./network.mjs";
import { until } from "./processes.mjs";

export const NAME = "tv.espalier.test";
export const ACME = `https://${HUB}:14000/dir`;
const SUBNET = "10.74.0";
export const ADDRESS = `${SUBNET}.2`;

export class Machine {
  static async make(stage) {
    const root = `${stage.directory}/machine`;
    const line = await Line.make(stage.directory, SUBNET);
    stage.lines.push(line);
    const machine = Object.assign(new Machine(), { stage, root, line });
    await mkdir(root);
    await run(
      `tar -xf ${process.env.ESPALIER_SYSTEM} -C ${root}`,
      `cp ${process.env.ESPALIER_PACKAGE} ${root}/package.deb`,
      `cp ${process.env.ESPALIER_MEDIAMTX} ${root}/mediamtx`,
    );
    await writeFile(`${root}/etc/resolv.conf`, `nameserver ${HUB}\n`);
    await machine.#startAuthority(stage.directory, `${root}/usr/local/share/ca-certificates`);
    await machine.boot();
    await machine.run("update-ca-certificates && dpkg -i /package.deb");
    return machine;
  }

  async #startAuthority(home, trusted) {
    const [certificate, privateKey] = [`${trusted}/acme.crt`, `${home}/acme.key`];
    await run(
      `openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=acme -addext subjectAltName=IP:${HUB} -keyout ${privateKey} -out ${certificate}`,
    );
    const pebble = {
      listenAddress: `${HUB}:14000`,
      managementListenAddress: `${HUB}:15000`,
      certificate,
      privateKey,
      httpPort: 80,
      tlsPort: 443,
    };
    await writeFile(`${home}/pebble.json`, JSON.stringify({ pebble }));
    this.stage.start("pebble-challtestsrv", [
      `-dns01=${HUB}:53`,
      `-defaultIPv4=${ADDRESS}`,
      "-defaultIPv6=",
    ]);
    this.stage.start("pebble", ["-config", `${home}/pebble.json`, "-dnsserver", `${HUB}:53`]);
    const ca = await readFile(certificate);
    const ask = () =>
      new Promise((resolve, reject) =>
        get(`https://${HUB}:15000/roots/0`, { ca }, resolve).on("error", reject),
      );
    await writeFile(`${trusted}/root.crt`, await text(await until("pebble answers", ask)));
    await mkdir(`${home}/.pki/nssdb`, { recursive: true });
    await run(`certutil -d sql:${home}/.pki/nssdb -A -t C,, -n root -i ${trusted}/root.crt`);
  }

  /** Starts the machine, after shutting it down if it runs. */
  async boot() {
    await this.container?.end();
    const options =
      "--quiet --register=no --keep-unit --console=pipe --resolv-conf=off --boot --directory";
    const [program, ...words] = this.line.command(
      "systemd-nspawn",
      ...options.split(" "),
      this.root,
    );
    this.container = this.stage.start(program, words);
    await until("the machine has booted", () => this.run("systemctl is-active multi-user.target"));
  }

  /** Runs a command of the shell as root, and returns its output. */
  async run(command) {
    const { pid } = this.container.child;
    const [init] = (await readFile(`/proc/${pid}/task/${pid}/children`, "utf8")).split(" ");
    // While the machine starts, this process may still be outside of it.
    const words = ["--all", "--target", init, "sh", "-ec", `test -e /package.deb; ${command}`];
    return (
      await promisify(execFile)("nsenter", words, {
        env: { PATH: "/usr/local/bin:/usr/sbin:/usr/bin" },
      })
    ).stdout;
  }

  /** Starts a browser in another network, which knows the machine's name and trusts its authority. */
  async browser() {
    const { stage } = this;
    const line = await Line.make(stage.directory, `10.75.${stage.lines.length}`);
    stage.lines.push(line);
    return stage.launch({
      line,
      mdns: true,
      // WebRTC adds a dot to the name.
      flags: [`--host-resolver-rules=MAP ${NAME}* ${ADDRESS}`],
      env: { HOME: stage.directory },
    });
  }
}
