// Bundles the packages. Code that few browsers need is in a separate file, loaded on demand.
import { build } from "esbuild";
import { cp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { minify } from "terser";
import { LOADS_ANYWHERE, WITHOUT_MESSAGES, patch, plainFields } from "./browsers.mjs";
import { internalMembers } from "./mangled.mjs";
import { licencesOf } from "./page.mjs";

const at = (path) => fileURLToPath(new URL(path, import.meta.url));
const ED25519 = "espalier-ed25519.js";

export const bundles = [
  { name: "espalier.bundle.js", entry: at("client/src/index.ts"), directory: at("client/dist") },
  { name: "espalier-hls.bundle.js", entry: at("hls/src/index.ts"), directory: at("hls/dist") },
];

/** Lets bundles contain the client's sources, so that it need not be built first. */
export const SOURCES = {
  "@espalier/client": at("client/src/index.ts"),
  "@espalier/client/any-player": at("client/src/any/index.ts"),
  "@espalier/client/internal": at("client/src/internal.ts"),
};

/** Copies the script for any player and its worker, as nodes serve them, into the client's package. */
export async function writeScripts() {
  for (const name of ["espalier.js", "espalier-worker.js"])
    await cp(at(`player/dist/assets/${name}`), at(`client/dist/scripts/${name}`));
}

/**
 * Writes the modules that a package exports. They contain their dependencies, which would not load in old
 * browsers as they are published.
 */
export async function writeModules({ directory }) {
  const root = join(directory, "..");
  const { exports } = JSON.parse(await readFile(join(root, "package.json"), "utf8"));
  // Modules of earlier builds would otherwise stay for good.
  for (const name of await readdir(directory, { recursive: true }))
    if (/^(?!scripts).*\.js(\.map)?$/.test(name)) await rm(join(directory, name));
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: Object.values(exports).flatMap(
      (it) => it.default?.replace(/dist(.*)js$/, "src$1ts") ?? [],
    ),
    outdir: directory,
    bundle: true,
    splitting: true,
    format: "esm",
    ...LOADS_ANYWHERE,
    external: ["hls.js", "@espalier/*"],
    sourcemap: true,
    metafile: true,
  });
  const licences = await licencesOf(root, [metafile]);
  if (licences) await writeFile(join(directory, "licences.txt"), licences);
}

const apart = {
  name: "apart",
  setup({ onResolve }) {
    onResolve({ filter: /\/noble\.js$/ }, () => ({ path: `./${ED25519}`, external: true }));
  },
};

/** Options for terser. Comparisons compress better with their constants where the source has them. */
export const SMALLEST = {
  ecma: 2016,
  compress: { passes: 2, lhs_constants: false, keep_fargs: false },
};

/**
 * Removes the methods for types that `Scalar` in `client/src/media/protobuf.ts` does not allow, and the messages of
 * two errors that cannot happen here.
 */
export const onlyOurScalars = patch(
  /(binary|text)-encoding\.js$/,
  [/^ {4}(float|double|s?fixed\d+|sint\d+)\([^]*?^ {4}\}/gm, ""],
  [/"(encoding API missing|invalid state)[^"]*"/g, ""],
);

export const withoutNobleMessages = patch(/@noble.*\.js$/, WITHOUT_MESSAGES);

/**
 * Bundles a file. The bundle has no comment that names its source map, because every page loads
 * the bundle.
 */
async function bundled(entry, outfile, plugins) {
  const { outputFiles, metafile } = await build({
    entryPoints: [entry],
    outfile,
    bundle: true,
    minify: true,
    format: "esm",
    ...LOADS_ANYWHERE,
    external: ["hls.js"],
    alias: SOURCES,
    plugins: [
      plainFields(true),
      ...LOADS_ANYWHERE.plugins,
      onlyOurScalars,
      withoutNobleMessages,
      ...plugins,
    ],
    mangleProps: entry === bundles[1].entry ? await internalMembers() : /^\$/,
    sourcemap: "external",
    metafile: true,
    write: false,
  });
  // terser saves another 4 % with gzip.
  const [map, code] = [".map", ".js"].map(
    (end) => outputFiles.find(({ path }) => path.endsWith(end)).text,
  );
  const small = await minify(code, {
    module: true,
    ...SMALLEST,
    // No code in these bundles reads a property only for the effect of its getter.
    compress: { ...SMALLEST.compress, passes: 3, pure_getters: true },
    sourceMap: { content: map, includeSources: true },
  });
  const name = basename(outfile);
  const files = [
    [name, Buffer.from(small.code)],
    [`${name}.map`, Buffer.from(small.map)],
  ];
  return { files, outputs: Object.values(metafile.outputs) };
}

export const gzipped = (contents) => gzipSync(contents, { level: 9 }).length;

/** Returns a bundle's files and their source maps by name. Every page loads the file `name`. */
export async function bundle({ name, entry, directory }) {
  const main = await bundled(entry, join(directory, name), [apart]);
  const noble = at("client/src/media/noble.ts");
  const ed25519 = await bundled(noble, join(directory, ED25519), []);
  return new Map([...main.files, ...ed25519.files]);
}

/** Returns how many bytes of a bundle come from each package, largest first. */
export async function parts({ name, entry, directory }) {
  const { outputs } = await bundled(entry, join(directory, name), [apart]);
  const sizes = new Map();
  const inputs = outputs.flatMap((output) => Object.entries(output.inputs));
  for (const [path, { bytesInOutput }] of inputs) {
    const name =
      /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ??
      (/\/gen\//.test(path) ? "generated" : "own");
    sizes.set(name, (sizes.get(name) ?? 0) + bytesInOutput);
  }
  return [...sizes].sort(([, a], [, b]) => b - a);
}
