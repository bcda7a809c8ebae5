/**
 * Finds out whether a viewer's own URL has the bytes of an object in the tree. Pure.
 *
 * Equal bytes of earlier segments prove nothing about this one: a regional window or an ad
 * can begin under the same names. So both ends of the segment are read from the viewer's URL.
 */
import { HEAD, TAIL } from "../constants/proxy/jobs/samples.js";

export class Samples {
  readonly ranges: [from: number, to: number][];
  /** What the CDN has sent for each range. It has nothing for one that has failed. */
  bytes: readonly Uint8Array[] | undefined;

  constructor(length: number, isRange: boolean) {
    // A longer file answers with one byte more.
    this.ranges = [
      [0, Math.min(HEAD, length)],
      [Math.max(0, length - TAIL), isRange ? length : length + 1],
    ];
  }

  /** Whether the samples are those of this body. */
  confirm(body: ArrayBuffer): boolean {
    return this.ranges.every(([from, to], index) => {
      const own = this.bytes?.[index];
      const tree = new Uint8Array(body).subarray(from, to);
      return own?.length === tree.length && own.every((byte, at) => byte === tree[at]);
    });
  }
}
