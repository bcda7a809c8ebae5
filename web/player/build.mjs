// Builds the player page into dist/.
import { fileURLToPath } from "node:url";
import { SOURCES } from "../bundle.mjs";
import { page } from "../page.mjs";

const library = fileURLToPath(import.meta.resolve("hls.js"));
await page(import.meta.dirname, [
  {
    entryPoints: ["src/main.ts"],
    alias: {
      ...SOURCES,
      "@espalier/hls.js": "../hls/src/index.ts",
      "@espalier/hls.js/internal": "../hls/src/internal.ts",
      "hls.js": "./hls.js",
    },
    external: ["./hls.js"],
  },
  {
    entryPoints: {
      espalier: "../client/src/any/script.ts",
      "espalier-worker": "../client/src/any/worker.ts",
    },
    format: "iife",
  },
  // The other players are loaded only when they are chosen.
  {
    entryPoints: ["videojs", "shaka", "dashjs"].map((name) => `src/libraries/${name}.ts`),
    minify: true,
  },
  // hls.js is a separate file, which changes only with a new version of it.
  { entryPoints: { hls: library }, minify: true },
]);
