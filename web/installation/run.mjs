// Packs the packages and installs them into a new project outside of the repository, as a user
// would: from a git address, and from the files. Checks their types, builds the project with Vite,
// and opens it and a page without a bundler in Chromium.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cp, mkdir, mkdtemp, readFile, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { chromium } from "playwright-core";
import { begin, serve } from "../../testing/browser/http.mjs";
import { pack, push } from "../packed.mjs";

const PACKAGES = ["@espalier/client", "@espalier/hls.js"];
/** What both pages show. No session is open, because the viewer has not agreed to one. */
const SHOWN = { isPlayer: true, hasLoaders: true, fromPeers: 0, session: false };

const directory = await mkdtemp(join(tmpdir(), "espalier-installation-"));
const project = join(directory, "project");

function run(program, ...args) {
  console.log(`$ ${[program.split("/").pop(), ...args].join(" ")}`);
  execFileSync(program, args, { cwd: project, stdio: "inherit" });
}
const installed = (program, ...args) => run(join(project, "node_modules/.bin", program), ...args);
const install = (...packages) =>
  run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", ...packages);

/** Pushes the packages to a new git repository and returns the addresses to install. */
async function pushAll(files) {
  const repository = join(directory, "packages.git");
  const git = (...args) => execFileSync("git", ["-C", repository, ...args]);
  execFileSync("git", ["init", "--quiet", "--bare", "--initial-branch=main", repository]);
  const tags = [];
  for (const file of files) tags.push(await push(file, repository));
  // npm cannot read repositories without a default branch.
  git("branch", "main", tags[0]);
  return tags.map((tag) => `git+file://${repository}#${tag}`);
}

/** Returns the directory of an installed package's modules, and their paths in it. */
async function modulesOf(name) {
  const dist = join(project, "node_modules", name, "dist");
  const files = await readdir(dist, { recursive: true });
  return { dist, modules: files.filter((path) => path.endsWith(".js")).sort() };
}

/**
 * Fails if a module of an installed package has no source map that contains its source, or if a script
 * differs from the one that nodes serve.
 */
async function checkSourceMaps(name) {
  const { dist, modules } = await modulesOf(name);
  assert.notEqual(modules.length, 0);
  for (const path of modules) {
    if (path.startsWith("scripts/")) {
      const served = join(import.meta.dirname, "../player/dist/assets", basename(path));
      assert.ok((await readFile(join(dist, path))).equals(await readFile(served)), path);
      continue;
    }
    const map = JSON.parse(await readFile(join(dist, `${path}.map`), "utf8"));
    // A module that only exports what it imports has no code to map.
    const code = await readFile(join(dist, path), "utf8");
    if (code.replace(/^(import|export) [^;(=]*;|^\/\/.*/gm, "").trim() === "") continue;
    assert.ok(map.sourcesContent?.length > 0 && map.sourcesContent.every(Boolean), path);
  }
}

/** Answers a request with a file of the project. */
async function answer(request, response) {
  const path = new URL(request.url, "http://localhost").pathname;
  response.end(begin(response, path, await readFile(join(project, path))));
}

async function openPages() {
  const server = await serve(answer, { host: "127.0.0.1" });
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--no-sandbox"],
    timeout: 120_000,
  });
  try {
    for (const path of ["dist/index.html", "plain.html"]) {
      const page = await browser.newPage();
      const problems = [];
      page.on("pageerror", (error) => problems.push(error));
      await page.goto(`${server.uri}/${path}`);
      const shown = await page
        .waitForFunction(() => document.body?.textContent.trim(), undefined, { timeout: 60_000 })
        .catch((error) => {
          throw new Error(`${path} shows nothing: ${problems.join("; ")}`, { cause: error });
        });
      assert.deepEqual(JSON.parse(await shown.jsonValue()), SHOWN, path);
      console.log("ok", path);
    }
  } finally {
    await browser.close();
    server.end();
  }
}

try {
  await cp(join(import.meta.dirname, "project"), project, { recursive: true });
  const packed = join(directory, "packed");
  await mkdir(packed);
  const files = await pack(packed);
  assert.equal(files.length, 2);
  install(...(await pushAll(files)));
  const fromGit = await Promise.all(PACKAGES.map(modulesOf));
  install(...files);
  assert.deepEqual(await Promise.all(PACKAGES.map(modulesOf)), fromGit);
  await Promise.all(PACKAGES.map(checkSourceMaps));
  installed("tsc");
  installed("tsc", "--module", "node16", "--moduleResolution", "node16");
  installed("vite", "build", "--base", "./");
  await openPages();
} finally {
  await rm(directory, { recursive: true, force: true });
}
