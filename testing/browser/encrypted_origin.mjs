// Serves a live stream in fMP4 with encrypted segments (AES-128) and clear init sections. ffmpeg
// does not encrypt fMP4, so the segments are encrypted here. Every few segments, the playlist names
// another init section.
import { createCipheriv, randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { FRAGMENTED, Origin } from "./origin.mjs";

/** The number of segments with the same init section. */
const EVERY = 4;
const IV = randomBytes(16);

export class EncryptedOrigin extends Origin {
  #key = randomBytes(16);
  #encrypted = new Map();

  constructor(directory) {
    super(directory, FRAGMENTED);
  }

  async start() {
    await writeFile(join(this.directory, "key.bin"), this.#key);
    await super.start();
  }

  async answer(request, response) {
    const { pathname } = new URL(request.url, this.uri);
    const name = pathname.split("/").slice(3).join("/");
    if (!pathname.startsWith("/live/")) return super.answer(request, response);
    if (name === this.stream.playlist) {
      response.writeHead(200, { "Content-Type": "application/vnd.apple.mpegurl" });
      return response.end(await this.#list());
    }
    if (name.endsWith(".m4s")) await this.#encrypt(name);
    const file = name.endsWith(".m4s") ? `${name}.encrypted` : name.replace(/^\d+-init/, "init");
    request.url = pathname.replace(name, file);
    return super.answer(request, response);
  }

  /** Returns the encoder's playlist with keys and with more init sections. */
  async #list() {
    const text = await readFile(join(this.directory, this.stream.playlist), "utf8");
    const init = /^#EXT-X-MAP:URI="(.*)"\n/m.exec(text);
    let sequence = Number(/^#EXT-X-MEDIA-SEQUENCE:(\d+)/m.exec(text)[1]);
    let begun;
    return text.replace(init[0], "").replace(/^#EXTINF:/gm, (tag) => {
      const begins = sequence - (sequence++ % EVERY);
      if (begins === begun) return tag;
      const none = begun === undefined ? "" : "#EXT-X-KEY:METHOD=NONE\n";
      begun = begins;
      const key = `#EXT-X-KEY:METHOD=AES-128,URI="key.bin",IV=0x${IV.toString("hex")}`;
      return `${none}#EXT-X-MAP:URI="${begins}-${init[1]}"\n${key}\n${tag}`;
    });
  }

  #encrypt(name) {
    const path = join(this.directory, name);
    const encrypt = async () => {
      const cipher = createCipheriv("aes-128-cbc", this.#key, IV);
      const bytes = Buffer.concat([cipher.update(await readFile(path)), cipher.final()]);
      await writeFile(`${path}.encrypted`, bytes);
    };
    if (!this.#encrypted.has(name)) this.#encrypted.set(name, encrypt());
    return this.#encrypted.get(name);
  }

  async file(uri) {
    const name = new URL(uri).pathname.split("/").slice(3).join("/");
    await this.#encrypt(name);
    return readFile(join(this.directory, `${name}.encrypted`));
  }
}
