// Runs programs for the scenes. They print their addresses on stdout, and end with the scene.
import { spawn } from "node:child_process";
import { createServer } from "node:net";

export const PROGRAMS =
  process.env.ESPALIER_BIN_DIR ?? new URL("../../target/debug", import.meta.url).pathname;

/** The deadline for everything that a test waits for, in seconds. The machine may be busy. */
export const DEADLINE = 120;

/** Waits for a condition, with a deadline in seconds. */
export async function until(what, condition, seconds = DEADLINE) {
  const deadline = performance.now() + seconds * 1000;
  let problem;
  for (;;) {
    try {
      const found = await condition();
      if (found) return found;
    } catch (error) {
      problem = error;
    }
    if (performance.now() > deadline)
      throw new Error(`not within ${seconds} s: ${what}`, { cause: problem });
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** A running program and its output. */
export class Program {
  log = "";
  words = {};

  constructor(program, args, options = {}) {
    this.name = program.split("/").pop();
    // If the test is killed, the program ends with it.
    this.child = spawn("setpriv", ["--pdeathsig", "KILL", program, ...args], {
      stdio: ["ignore", "pipe", "pipe"],
      ...options,
    });
    this.ended = new Promise((resolve) => this.child.once("close", resolve));
    this.child.once("error", (error) => (this.log += String(error)));
    let rest = "";
    this.child.stdout.setEncoding("utf8").on("data", (text) => {
      this.note(text);
      const lines = (rest + text).split("\n");
      rest = lines.pop();
      for (const line of lines) {
        const [, key, value] = /^([A-Z_]+)=(.*)$/.exec(line) ?? [];
        if (key) this.words[key] = value;
      }
    });
    this.child.stderr.setEncoding("utf8").on("data", (text) => this.note(text));
  }

  note(text) {
    this.log = (this.log + text).slice(-20_000);
  }

  get running() {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** Waits until the program prints KEY=value on stdout, and returns the value. */
  async announced(key) {
    await until(`${this.name} announces ${key}`, () => key in this.words || !this.running);
    if (!(key in this.words)) throw new Error(`${this.name} ended: ${this.log.slice(-2000)}`);
    return this.words[key];
  }

  async kill() {
    this.child.kill("SIGKILL");
    await this.ended;
  }

  /** Ends the program and gives it time to shut down. */
  async end() {
    if (!this.running) return;
    this.child.kill("SIGTERM");
    const timer = setTimeout(() => this.child.kill("SIGKILL"), 10_000);
    await this.ended;
    clearTimeout(timer);
  }
}

/** Ports that the system never assigns by itself. Browsers refuse some below them, such as 10080. */
const PORTS = { first: 10_240, count: 22_528 };
/** The next port to try. Processes that choose at the same time start 32 ports apart. */
let next = process.pid * 32;

/** Returns free ports, for programs that must know their port before they start. */
export async function freePorts(count) {
  const ports = [];
  while (ports.length < count) {
    const port = PORTS.first + (next++ % PORTS.count);
    if (await isFree(port)) ports.push(port);
  }
  return ports;
}

function isFree(port) {
  const server = createServer();
  return new Promise((resolve) => {
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
