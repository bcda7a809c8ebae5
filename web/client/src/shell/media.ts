/** Gives the player the media that the relay engine holds. */
import type { RelayEngine } from "../engine/relay_engine.js";
import { chunkSize, type ObjectKey } from "../media/object.js";
import type { Descriptor } from "../media/statement.js";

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
    const known =
      this.#known.get(track) ?? this.engine.ring.ofTrack(track).map((object) => object.descriptor);
    this.#known.set(track, known);
    return known;
  }

  loaded(object: ObjectKey): number {
    return this.engine.ring.get(object)?.bytes ?? 0;
  }

  read(key: ObjectKey): ArrayBuffer | undefined {
    const object = this.engine.ring.get(key);
    if (object?.status !== "complete") return undefined;
    const body = new Uint8Array(object.descriptor.length);
    for (let index = 0; index < object.chunkCount; index++)
      body.set(object.chunk(index) ?? [], index * chunkSize(key.kind));
    return body.buffer;
  }
}
