// Builds the pages that the node embeds: `dist` gets the HTML files, and assets/ with the scripts, the
// style and the licences of the packages in the scripts.
//
// `dist` is committed, so that the node can be built without Node.js.
import { build } from "esbuild";
import { readFile, readdir } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { put } from "./put.mjs";

const APACHE = new URL("../LICENSE-APACHE", import.meta.url);

/**
 * Builds a page from its directory. `bundles` are the options of esbuild for its scripts, and may have a function
 * that `finish`es their code.
 */
export async function page(directory, bundles, styles = []) {
  const style = await Promise.all(
    [...styles, "src/style.css"].map((path) => read(directory, path)),
  );
  const files = new Map([["assets/style.css", style.join("")]]);
  for (const name of await readdir(join(directory, "src")))
    if (name.endsWith(".html")) files.set(name, await read(directory, `src/${name}`));
  const metafiles = [];
  for (const { finish, ...options } of bundles) {
    const { outputFiles, metafile } = await bundle(directory, options);
    for (const { path, contents, text } of outputFiles)
      files.set(`assets/${basename(path)}`, finish ? await finish(text) : contents);
    metafiles.push(metafile);
  }
  files.set("assets/licences.txt", await licencesOf(directory, metafiles));
  await put(join(directory, "dist"), files);
}

const read = (directory, path) => readFile(join(directory, path), "utf8");

/**
 * Keeps names as they are, unless `options` say otherwise. Shortened names would mostly change with
 * each edit, and git would have to store 50 times as much.
 */
function bundle(directory, options) {
  return build({
    absWorkingDir: directory,
    bundle: true,
    minifySyntax: true,
    minifyWhitespace: true,
    format: "esm",
    target: "es2022",
    logLevel: "warning",
    metafile: true,
    outdir: "dist/assets",
    write: false,
    ...options,
  });
}

/** Returns the licences of the packages in the builds of a directory. */
export function licencesOf(directory, metafiles) {
  const packages = new Set();
  for (const path of metafiles.flatMap(({ inputs }) => Object.keys(inputs))) {
    // Such a package is replaced by an empty one in browsers.
    if (path.startsWith("(disabled):")) continue;
    const found = /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(resolve(directory, path));
    if (found) packages.add(found[0]);
  }
  return licences([...packages]);
}

/** Returns the licences of packages, given by their directories. */
async function licences(packages) {
  const texts = new Map();
  for (const directory of packages) {
    const { name, version, license } = JSON.parse(await read(directory, "package.json"));
    const file = (await readdir(directory)).find((name) => /^licen[cs]e/i.test(name));
    // Packages without the text have Apache's licence.
    const text = file ? await read(directory, file) : await readFile(APACHE, "utf8");
    texts.set(text, [...(texts.get(text) ?? []), `${name} ${version}: ${license}`]);
  }
  const parts = [...texts].map(([text, names]) => `${names.sort().join("\n")}\n\n${text.trim()}\n`);
  return parts.sort().join(`\n${"-".repeat(80)}\n\n`);
}
