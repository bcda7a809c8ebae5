// Messages from and to the simulator: two lengths, a JSON text, and the bytes that belong to it.
import { readSync, writeSync } from "node:fs";

const STDIN = 0;
const STDOUT = 1;
const HEAD = 8;

/** Returns the next bytes, or undefined if the simulator has ended. */
function read(bytes) {
  for (let filled = 0; filled < bytes.length;) {
    const more = readSync(STDIN, bytes, filled, bytes.length - filled);
    if (more === 0) return undefined;
    filled += more;
  }
  return bytes;
}

/** Waits for the next message. Returns undefined when the simulator has ended. */
export function receive() {
  const head = read(Buffer.allocUnsafe(HEAD));
  const text = head && read(Buffer.allocUnsafe(head.readUInt32LE(0)));
  const bytes = text && read(new Uint8Array(head.readUInt32LE(4)));
  return bytes && { message: JSON.parse(text.toString()), bytes };
}

export function send(message, pieces) {
  const text = Buffer.from(JSON.stringify(message));
  const whole = Buffer.concat([Buffer.alloc(HEAD), text, ...pieces]);
  whole.writeUInt32LE(text.length, 0);
  whole.writeUInt32LE(whole.length - HEAD - text.length, 4);
  for (let written = 0; written < whole.length;) written += writeSync(STDOUT, whole, written);
}
