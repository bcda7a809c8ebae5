// A system to compare: a folder in systems/ with system.mjs, which starts its servers, and page.js,
// which creates its player.
import { readFile, readdir, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { join } from "node:path";
import { build } from "esbuild";
import { WrongOption } from "./options.mjs";

const here = (path) => fileURLToPath(new URL(path, import.meta.url));

export class System {
  /** Loads a system. `name` is that of its folder, or `folder:variant`. */
  static async load(name) {
    const system = new System();
    const [folder, variant] = name.split(":");
    const folders = await readdir(here("../systems"));
    if (!folders.includes(folder))
      throw new WrongOption(`there is no system ${folder}, only ${folders.join(", ")}`);
    Object.assign(system, { folder, program: await import(`../systems/${folder}/system.mjs`) });
    system.variant = variant ?? Object.keys(system.program.variants)[0];
    if (!(system.variant in system.program.variants))
      throw new WrongOption(
        `${folder} has no variant ${variant}, only ${Object.keys(system.program.variants).join(", ")}`,
      );
    system.name = `${folder}:${system.variant}`;
    return system;
  }

  /** Bundles the viewers' page with the system's player, and puts it where the CDN serves it. */
  async publish(pages) {
    await build({
      entryPoints: [here("../page/watch.js")],
      outfile: join(pages, `${this.folder}.js`),
      bundle: true,
      minify: true,
      format: "iife",
      define: { global: "globalThis" },
      // Some libraries for Node.js expect this variable.
      banner: { js: "var process = { env: {}, browser: true, nextTick: queueMicrotask };" },
      alias: {
        "system-page": here(`../systems/${this.folder}/page.js`),
        "@espalier/hls.js": here("../../../web/hls/dist/espalier-hls.bundle.js"),
        "@espalier/client/any-player": here("../../../web/client/dist/any/index.js"),
        // All systems use the same version of hls.js.
        "hls.js": here("../node_modules/hls.js"),
      },
    });
    await this.program.publish?.(pages);
    const page = await readFile(here("../page/viewer.html"), "utf8");
    this.page = `${this.folder}.html`;
    await writeFile(join(pages, this.page), page.replace("SYSTEM", this.folder));
  }

  /**
   * Returns the settings of hls.js. For segments in parts, they are the same for every system.
   * `behind` is the distance from live in seconds.
   */
  #settings({ behind }, own) {
    if (behind === undefined) return own;
    return {
      maxLiveSyncPlaybackRate: 1.5,
      liveSyncDuration: behind,
      liveMaxLatencyDuration: 2 * behind,
    };
  }

  /**
   * Starts the system's servers, which read the stream at the context's `playlist`, or else at the
   * origin's. `options` in the result go to each viewer's page.
   */
  async start(context) {
    const playlist = context.playlist ?? context.origin.playlist;
    const running = await this.program.start({ ...context, playlist }, this.variant);
    const hls = this.#settings(context, running.options.hls);
    running.options = { ...running.options, hls, playlist };
    return running;
  }
}
