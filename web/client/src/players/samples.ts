/**
 * Finds out whether a viewer's own URL has the bytes of an object in the tree.
 *
 * Equal bytes of earlier segments prove nothing about this one: a regional window or an ad
 * can begin under the same names. So both ends of the segment are read from the viewer's URL.
 */
import type { Descriptor } from "../media/statement.js";
import type { PlayerRequest } from "./delivery.js";
import { requestRange } from "./requests.js";

/** How many bytes are compared at the beginning, where headers come first, and at the end. */
const HEAD = 2_048;
const TAIL = 256;

export class Samples {
  /** Whether the server has answered with the whole file. Then no segment can be confirmed. */
  lacksRanges = false;
  /** Resolves with the number of bytes that were read. */
  readonly done: Promise<number>;
  readonly #stop = new AbortController();
  readonly #ranges: [from: number, to: number][];
  #bytes: Uint8Array[] | undefined;

  constructor(
    { length }: Pick<Descriptor, "length">,
    request: Pick<PlayerRequest, "send" | "range">,
  ) {
    // A longer file answers with one byte more.
    this.#ranges = [
      [0, Math.min(HEAD, length)],
      [Math.max(0, length - TAIL), request.range ? length : length + 1],
    ];
    const reads = this.#ranges.map(async (range) => {
      const answer = await requestRange(request, range, this.#stop.signal);
      this.lacksRanges ||= !answer;
      return new Uint8Array((await answer?.arrayBuffer()) ?? []);
    });
    this.done = Promise.all(reads)
      .catch(() => [])
      .then((bytes: Uint8Array[]) => {
        this.cancel();
        this.#bytes = bytes;
        return bytes.reduce((sum, one) => sum + one.length, 0);
      });
  }

  get haveArrived(): boolean {
    return this.#bytes !== undefined;
  }

  /** Whether the samples have arrived, and are those of this body. */
  confirm(body: ArrayBuffer): boolean {
    return this.#ranges.every(([from, to], index) => {
      const [own, tree] = [this.#bytes?.[index], new Uint8Array(body).subarray(from, to)];
      return own?.length === tree.length && own.every((byte, at) => byte === tree[at]);
    });
  }

  cancel(): void {
    this.#stop.abort();
  }
}
