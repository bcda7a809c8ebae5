// WebCrypto. It really hashes and verifies, and answers when the simulated thread has had the time.
import { createPublicKey, hash, verify } from "node:crypto";

/** Whether each signature is valid. All pages verify the same ones. */
const verdicts = new Map();

function isValid(key, signature, signed) {
  const name = key.x + hash("sha256", Buffer.concat([signature, signed]));
  return verdicts.getOrInsertComputed(name, () =>
    verify(null, signed, createPublicKey({ key, format: "jwk" }), signature),
  );
}

export function webCryptoOf(page) {
  const { loop } = page;
  let hasId = false;
  return {
    /** The first random bytes become the peer's id, by which the simulator must know the page. */
    getRandomValues(bytes) {
      if (hasId) bytes.set(bytes.map(() => page.random() * 256));
      else new DataView(bytes.buffer).setBigUint64(0, BigInt(page.number));
      hasId = true;
      return bytes;
    },
    subtle: {
      async digest(_, bytes) {
        const digest = new Uint8Array(hash("sha256", bytes, "buffer"));
        await loop.work("hash", bytes.byteLength);
        return digest.buffer;
      },
      async importKey(_, raw) {
        return { kty: "OKP", crv: "Ed25519", x: Buffer.from(raw).toString("base64url") };
      },
      async verify(_, key, signature, signed) {
        await loop.work("signature");
        return isValid(key, signature, signed);
      },
    },
  };
}
