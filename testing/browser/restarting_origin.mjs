// Serves a live stream in parts whose packager can be restarted. It then counts from 0 again.
import { OriginInParts } from "./origin_in_parts.mjs";

export class RestartingOrigin extends OriginInParts {
  /** The files of each run of the packager, by name. The CDN has cached all that were listed. */
  #runs = [new Map()];
  /** What the names of the files begin with. */
  #prefix = "";

  /** Restarts the packager. It names its files as before, or anew if `renames` is true. */
  async restart(renames) {
    await this.encoder.end();
    this.#runs.push(new Map());
    if (renames) this.#prefix = `run-${this.#runs.length}-`;
    await this.encode();
  }

  async read(file) {
    const body = await super.read(file.replace(this.#prefix, ""));
    if (!file.includes("index.m3u8")) return body;
    const text = body.toString().replace(/\w[\w.]*\.(m4s|mp4)/g, `${this.#prefix}$&`);
    const run = this.#runs.at(-1);
    for (const [name] of text.replace(/^#EXT-X-PRELOAD.*/m, "").matchAll(/\w[\w.-]*\.(m4s|mp4)/g))
      if (!run.has(name)) this.#cache(run, name);
    return Buffer.from(text);
  }

  #cache(run, file) {
    const body = this.read(file);
    run.set(file, body);
    body.catch(() => run.delete(file));
    return body;
  }

  keep(file) {
    const run = this.#runs.findLast((run) => run.has(file));
    return run?.get(file) ?? this.#cache(this.#runs.at(-1), file);
  }

  /** Returns the bytes that a file has had in all runs. */
  versions(uri) {
    const file = new URL(uri).pathname.split("/").at(-1);
    return Promise.all(this.#runs.flatMap((run) => run.get(file) ?? []));
  }
}
