// `espalier setup` without the Debian package, from the folder into which `cargo install` puts programs.
import assert from "node:assert/strict";
import { ACME, Machine, NAME, printedBySetup } from "../machine.mjs";
import { encoder } from "../media_servers.mjs";
import { until } from "../processes.mjs";
import { shows } from "../watching.mjs";

const FOLDER = "/home/streamer/.cargo/bin";
const SETUP = `${FOLDER}/espalier setup ${NAME} --acme ${ACME} --record`;
const PROCESS = "systemctl show -p MainPID espalier-orchestrator";

async function replaceThePackage(machine) {
  await machine.run(`useradd -m streamer; mkdir -p ${FOLDER}; cp /usr/bin/espalier* ${FOLDER}`);
  await machine.run("dpkg --purge espalier; userdel espalier; install /mediamtx /usr/local/bin");
}

async function obstaclesAreNamed(machine) {
  await assert.rejects(machine.run(`su streamer -c '${SETUP}'`), /sudo \/home\S+\/espalier setup/);
  await machine.run(`mv ${FOLDER}/espalier-orchestrator /`);
  await assert.rejects(machine.run(SETUP), /espalier-orchestrator is missing/);
  await machine.run(`mv /espalier-orchestrator ${FOLDER}`);
  assert.match(await machine.run(`${SETUP} --dry-run`), /copy \S+ to \/usr\/local\/bin\/espalier/);
  await machine.run("test ! -e /etc/espalier/node.toml");
}

async function onlyNewProgramsRestartTheNode(machine) {
  const before = await machine.run(PROCESS);
  await machine.run(`${SETUP}; espalier setup`);
  assert.equal(await machine.run(PROCESS), before);
  await machine.run(`echo >> ${FOLDER}/espalier-orchestrator; ${SETUP}`);
  assert.notEqual(await machine.run(PROCESS), before);
  await machine.run(`cmp ${FOLDER}/espalier-orchestrator /usr/local/bin/espalier-orchestrator`);
}

async function play(stage, machine) {
  await replaceThePackage(machine);
  await obstaclesAreNamed(machine);
  const printed = printedBySetup(await machine.run(SETUP));
  await onlyNewProgramsRestartTheNode(machine);
  assert.match(await machine.run("espalier channel list"), /^stream /m);
  await assert.rejects(machine.run("su streamer -c 'espalier channel list'"), /with sudo/);
  // The node needs this to apply what the dashboard changes.
  assert.equal(await machine.run("stat -c %U /etc/espalier/setup/site"), "espalier\n");

  await machine.boot();
  await until("MediaMTX listens", () => machine.run("ss -Hltn sport = :1935 | grep ."));
  await until("Caddy answers", async () => (await machine.get("/espalier.js")).status === 200);
  (await encoder(stage))(printed.rtmp);
  await shows(await stage.tab(printed.link, {}, await machine.browser()), 180);
  await until("a recording", () => machine.run("ls /var/lib/espalier/recordings | grep ."));
  await machine.run("espalier setup --undo --yes");
}

export default (stage, say) => Machine.use(stage, say, (machine) => play(stage, machine));
