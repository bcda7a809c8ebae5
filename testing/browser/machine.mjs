// A clean Debian that systemd has booted, with a name in the DNS and an ACME server beside it. It needs root.
import { execFile } from "node:child_process";
import { chmod, mkdir, mkdtemp, readFile, writeFile } from "node:fs/promises";
import { get } from "node:https";
import { buffer, text } from "node:stream/consumers";
import { promisify } from "node:util";
import { run } from "./namespaces.mjs";
import { HUB, Line } from "./network.mjs";
import { until } from "./processes.mjs";

export const NAME = "tv.espalier.test";
export const ACME = `https://${HUB}:14000/dir`;
const SUBNET = "10.74.0";
const ADDRESS = `${SUBNET}.2`;

/** Returns what `espalier setup` has printed for the streamer. */
export function printedBySetup(printed) {
  const value = (name) => new RegExp(`^  ${name} +(.*)`, "m").exec(printed)?.[1];
  return {
    link: /https:\S+watch\S+/.exec(printed)[0],
    rtmp: `${value("Server")}/${value("Stream Key")}`.replace(NAME, ADDRESS),
    dashboard: /https:\S+dashboard\S*/.exec(printed)[0],
    srt: value("SRT")?.replace(NAME, ADDRESS),
    whip: [value("WHIP"), value("its token")],
  };
}

/** Opens a line. That of an earlier machine can outlast it for a while, and would get the subnet's packets. */
async function openLine(stage, subnet) {
  await run(`ip address flush to ${subnet}.1/32`);
  const line = await Line.make(stage.directory, subnet);
  stage.lines.push(line);
  return line;
}

export class Machine {
  /** Makes a machine for a scene. If the scene fails, it prints the machine's journal. */
  static async use(stage, say, scene) {
    const machine = await Machine.#make(stage);
    await scene(machine).catch(async (error) => {
      say(await machine.run("journalctl -n 60 -o cat"));
      throw error;
    });
  }

  static async #make(stage) {
    const root = await mkdtemp(`${stage.directory}/machine-`);
    // Each machine has its own authority, which its browsers find in their home directory.
    const home = await mkdtemp(`${stage.directory}/home-`);
    const line = await openLine(stage, SUBNET);
    const machine = Object.assign(new Machine(), { stage, root, home, line });
    await chmod(root, 0o755);
    await run(
      `tar -xf ${process.env.ESPALIER_SYSTEM} -C ${root}`,
      `cp ${process.env.ESPALIER_PACKAGE} ${root}/package.deb`,
      `cp ${process.env.ESPALIER_MEDIAMTX} ${root}/mediamtx`,
    );
    await writeFile(`${root}/etc/resolv.conf`, `nameserver ${HUB}\n`);
    await machine.#startAuthority(home, `${root}/usr/local/share/ca-certificates`);
    await machine.boot();
    await machine.run("update-ca-certificates && dpkg -i /package.deb");
    return machine;
  }

  async #startAuthority(home, trusted) {
    const certificate = `${trusted}/acme.crt`;
    const privateKey = `${home}/acme.key`;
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
    this.authority = await text(await until("pebble answers", ask));
    await writeFile(`${trusted}/root.crt`, this.authority);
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

  /** Requests a path from the machine's web server. Returns `status`, `headers` and `body`. */
  async get(path) {
    const headers = { host: NAME };
    const options = { host: ADDRESS, servername: NAME, ca: this.authority, path, headers };
    const response = await new Promise((resolve, reject) =>
      get({ ...options, agent: false }, resolve).on("error", reject),
    );
    return { status: response.statusCode, headers: response.headers, body: await buffer(response) };
  }

  /** Starts a browser in another network, which knows the machine's name and trusts its authority. */
  async browser() {
    const { stage } = this;
    const line = await openLine(stage, `10.75.${stage.lines.length}`);
    return stage.launch({
      line,
      mdns: true,
      // WebRTC adds a dot to the name.
      flags: [`--host-resolver-rules=MAP ${NAME}* ${ADDRESS}`],
      env: { HOME: this.home },
    });
  }
}
