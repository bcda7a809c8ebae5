// Builds the player page into dist/.
import { minify } from "terser";
import { LOADS_ANYWHERE, PLAYER_PAGE, inject, plainFields } from "../browsers.mjs";
import { SMALLEST, SOURCES, onlyOurScalars, withoutNobleMessages } from "../bundle.mjs";
import { OF_SCRIPT, internalMembers } from "../mangled.mjs";
import { page } from "../page.mjs";

/** Third-party players by file name. Their files have none of our code, so only upgrades change them. */
const PLAYERS = { hls: "hls.js", dashjs: "dashjs", shaka: "shaka-player", videojs: "video.js" };
const files = Object.fromEntries(
  Object.entries(PLAYERS).map(([file, name]) => [name, `./${file}.js`]),
);

/** Modules that get files of their own: Espalier's client, and what only an API token needs. */
const APART = { "./client.js": "./espalier-client.js", "./api.js": "./api.js" };
const apart = {
  name: "apart",
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/(client|api)\.js$/ }, ({ path }) => ({
      path: APART[path],
      external: true,
    }));
  },
};

const target = ["chrome", "safari", "firefox"].map((name) => name + PLAYER_PAGE[name]);

await page(import.meta.dirname, [
  {
    entryPoints: ["src/main.ts", "src/home.ts"],
    alias: { ...SOURCES, ...files },
    external: Object.values(files),
    plugins: [apart],
    charset: "utf8",
    target,
  },
  {
    entryPoints: { "espalier-client": "src/client.ts", api: "src/api.ts" },
    target,
    inject,
    alias: {
      ...SOURCES,
      "@espalier/hls.js": "../hls/src/index.ts",
      "@espalier/hls.js/internal": "../hls/src/internal.ts",
    },
  },
  {
    // Every visitor of other people's pages loads this file, so its names are shortened.
    entryPoints: { espalier: "../client/src/any/script.ts" },
    alias: SOURCES,
    format: "iife",
    ...LOADS_ANYWHERE,
    plugins: [plainFields(true), ...LOADS_ANYWHERE.plugins, onlyOurScalars, withoutNobleMessages],
    minify: true,
    mangleProps: await internalMembers(OF_SCRIPT),
    finish: async (code) => (await minify(code, SMALLEST)).code,
  },
  {
    entryPoints: {
      "espalier-worker": "../client/src/any/worker.ts",
      rehearsal: "src/rehearsal/main.ts",
    },
    alias: SOURCES,
    format: "iife",
    ...LOADS_ANYWHERE,
  },
  { entryPoints: PLAYERS, minify: true },
]);
