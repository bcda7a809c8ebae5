/**
 * A viewer whose player takes everything from it. Where the CDN has other bytes than the signed ones, it publishes
 * those as unverified. The players of the adapter and the script download them by themselves.
 */
import type { Counters } from "./engine/types.js";
import { sameKey, type ObjectKey } from "./media/object.js";
import { harmless, type EspalierOptions } from "./options.js";
import type { Publication } from "./publication.js";
import { fetchWhole } from "./shell/fetcher.js";
import { Viewer } from "./viewer.js";

export class StandaloneViewer extends Viewer {
  #mismatches = 0;
  readonly #options: EspalierOptions;

  constructor(options: EspalierOptions) {
    const onPublication = (publication: Publication): void => {
      if (publication.type === "lost") this.#onLost(publication.object);
      options.onPublication?.(publication);
    };
    super(Object.assign({}, options, { onPublication }));
    this.#options = options;
  }

  #onLost(object: ObjectKey): void {
    const { originMismatches } = this.totals;
    if (originMismatches === this.#mismatches) return;
    this.#mismatches = originMismatches;
    this.#publishUnverified(object).catch(() => undefined);
  }

  async #publishUnverified(object: ObjectKey): Promise<void> {
    const counters: Counters | undefined = this.counters;
    const descriptor = this.descriptors(object.track).find(({ key }) => sameKey(key, object));
    if (!descriptor || !counters) return;
    const bytes = await fetchWhole(descriptor, this.#options);
    counters.bytesFromCdn += bytes.length;
    // Each session has its own counters.
    if (counters === this.counters)
      harmless(this.#options).onPublication?.({ type: "unverified", object, body: [bytes] });
  }
}
