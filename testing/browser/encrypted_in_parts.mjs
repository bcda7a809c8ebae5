// Serves a live stream in parts with encrypted media (AES-128), clear init sections, and a new key
// every few segments. Each part is encrypted like a file of its own, with the key and the IV of its
// segment (RFC 8216bis, section 6.2.3). So a segment does not consist of the bytes of its parts.
import { createCipheriv, createHash } from "node:crypto";
import { OriginInParts } from "./origin_in_parts.mjs";

/** The number of segments with the same key. */
const EVERY = 4;

const bytesOf = (name) => createHash("sha256").update(name).digest().subarray(0, 16);
/** Returns the first segment with the same key. */
const begin = (sequence) => sequence - (sequence % EVERY);

export class EncryptedInParts extends OriginInParts {
  /** `statesIv`: whether the playlist states the IV. Otherwise it is the number of the segment. */
  constructor(statesIv) {
    super();
    this.statesIv = statesIv;
  }

  iv(sequence) {
    if (this.statesIv) return bytesOf(`iv ${begin(sequence)}`);
    const iv = Buffer.alloc(16);
    iv.writeUInt32BE(sequence, 12);
    return iv;
  }

  async read(file) {
    if (file.endsWith(".key")) return bytesOf(file);
    const body = await super.read(file);
    if (file.startsWith("index.m3u8")) return Buffer.from(this.withKeys(body.toString()));
    const [, number] = /^(\d+)\.(?:\d+\.)?m4s$/.exec(file) ?? [];
    if (number === undefined) return body;
    const sequence = Number(number);
    const key = bytesOf(`${begin(sequence)}.key`);
    const cipher = createCipheriv("aes-128-cbc", key, this.iv(sequence));
    return Buffer.concat([cipher.update(body), cipher.final()]);
  }

  /** Adds the keys to a playlist. In it, each segment begins with its date. */
  withKeys(text) {
    let sequence = Number(/^#EXT-X-MEDIA-SEQUENCE:(\d+)/m.exec(text)[1]);
    let known;
    return text.replace(/^#EXT-X-PROGRAM-DATE-TIME/gm, (tag) => {
      const first = begin(sequence++);
      if (first === known) return tag;
      known = first;
      const iv = this.statesIv ? `,IV=0x${this.iv(first).toString("hex")}` : "";
      return `#EXT-X-KEY:METHOD=AES-128,URI="${first}.key"${iv}\n${tag}`;
    });
  }
}
