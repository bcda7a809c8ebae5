/** Gives the player the media that the relay engine holds. */
import type { RelayEngine } from "../engine/relay_engine.js";
import { chunkSize, type ObjectKey } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import { joined } from "../players/joined.js";

export class Media {
  /** The descriptors of tracks, until the next event. After an hour there are thousands. */
  readonly #known = new Map<number, readonly Descriptor[]>();

  constructor(private readonly engine: RelayEngine) {}

  /** Must be called before each event of the engine, because it may change the descriptors. */
  refresh(): void {
    this.#known.clear();
  }

  descriptors(track: number): readonly Descriptor[] {
    // A player that gets a track in parts does not get its whole segments too.
    if (this.engine.partsOf(track)) return [];
    const ring = this.engine.trackOf(track) ? this.engine.ring : this.engine.spare;
    const known = this.#known.get(track) ?? ring.ofTrack(track).map((object) => object.descriptor);
    this.#known.set(track, known);
    return known;
  }

  loaded(object: ObjectKey): number {
    return this.engine.ring.get(object)?.bytes ?? 0;
  }

  /** Returns the verified bytes from the chunk at an offset up to the first gap, if there are any. */
  readFrom(key: ObjectKey, offset: number): ArrayBuffer | undefined {
    const [object, chunks] = [this.engine.ring.get(key), [] as Uint8Array[]];
    for (let index = offset / chunkSize(key.kind); index < (object?.chunkCount ?? 0); index++) {
      const chunk = object?.chunk(index);
      if (!chunk) break;
      chunks.push(chunk);
    }
    return chunks.length > 0 ? joined(chunks) : undefined;
  }

  read(key: ObjectKey): ArrayBuffer | undefined {
    if (this.engine.ring.get(key)?.status !== "complete") return undefined;
    return this.readFrom(key, 0) ?? new ArrayBuffer(0);
  }
}
