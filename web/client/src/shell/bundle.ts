/**
 * Numbers the frames of a link that has several connections, and restores their order. It does the
 * same as `peer/core/src/bundle.rs`.
 */
import { MAX_EARLY, NUMBERED } from "../constants/core/bundle.js";

const PREFIX = 5;

export class Bundle {
  sent = 0;
  #received = 0;
  readonly #early = new Map<number, Uint8Array>();
  #earlyBytes = 0;

  /** Returns the next frame with its number before it. */
  numbered(frame: Uint8Array): Uint8Array<ArrayBuffer> {
    const message = new Uint8Array(PREFIX + frame.length);
    message[0] = NUMBERED;
    new DataView(message.buffer).setUint32(1, this.sent);
    message.set(frame, PREFIX);
    return message;
  }

  /** Takes a message. Returns the frames that are now in order, or undefined if too many wait. */
  receive(message: Uint8Array): Uint8Array[] | undefined {
    const [number, frame] =
      message[0] === NUMBERED && message.length >= PREFIX
        ? [new DataView(message.buffer, message.byteOffset).getUint32(1), message.subarray(PREFIX)]
        : [this.#received, message];
    const early = this.#early;
    early.set(number, frame);
    this.#earlyBytes += frame.length;
    const ready: Uint8Array[] = [];
    for (let next = early.get(this.#received); next; next = early.get(this.#received)) {
      early.delete(this.#received);
      this.#received = (this.#received + 1) >>> 0;
      this.#earlyBytes -= next.length;
      ready.push(next);
    }
    return early.size <= MAX_EARLY[0] && this.#earlyBytes <= MAX_EARLY[1] ? ready : undefined;
  }
}
