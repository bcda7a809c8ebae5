// Builds the player page into dist/.
import { SOURCES } from "../bundle.mjs";
import { page } from "../page.mjs";

/** Third-party players by file name. Their files have none of our code, so only upgrades change them. */
const PLAYERS = { hls: "hls.js", dashjs: "dashjs", shaka: "shaka-player", videojs: "video.js" };
const files = Object.fromEntries(
  Object.entries(PLAYERS).map(([file, name]) => [name, `./${file}.js`]),
);

await page(import.meta.dirname, [
  {
    entryPoints: ["src/main.ts"],
    alias: {
      ...SOURCES,
      "@espalier/hls.js": "../hls/src/index.ts",
      "@espalier/hls.js/internal": "../hls/src/internal.ts",
      ...files,
    },
    external: Object.values(files),
  },
  {
    entryPoints: {
      espalier: "../client/src/any/script.ts",
      "espalier-worker": "../client/src/any/worker.ts",
    },
    format: "iife",
  },
  { entryPoints: PLAYERS, minify: true },
]);
