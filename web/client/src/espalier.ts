/** The part of a `Viewer` that is public. The adapter and the script use the rest. */
import type { ObjectKey } from "./media/object.js";
import type { Descriptor } from "./media/statement.js";
import type { Consent, EspalierOptions } from "./options.js";
import { StandaloneViewer } from "./standalone_viewer.js";
import type { Statistics } from "./statistics.js";

/** A viewer in a browser. It does not depend on any player: a player listens to its publications. */
export interface Espalier {
  /** The id by which the dashboard and the other viewers know this viewer. */
  readonly peer: string;
  /** Changes what the viewer agrees to. `onLeft` gets the reason, if the viewer leaves the tree. */
  setConsent(value: Consent, reason?: string): void;
  /** Sets the tracks that the player reads. It replaces the previous ones. */
  wantTracks(tracks: readonly string[]): void;
  /** Returns the signed descriptors of a track's objects, in order. Their bytes may not be held. */
  descriptors(track: number): readonly Descriptor[];
  /**
   * Requests an object for the player. If it is not held, it is fetched and verified. Returns false
   * if nothing is known about it. With `withinMs`, what peers do not send in time for that is read
   * from the CDN. Otherwise the deadline is estimated from the player's earlier requests.
   */
  want(object: ObjectKey, withinMs?: number): boolean;
  /** Returns a copy of an object's bytes, or undefined if it is not complete. */
  read(object: ObjectKey): ArrayBuffer | undefined;
  /** Returns the figures of the current session, or undefined if the viewer is not in the tree. */
  statistics(): Statistics | undefined;
  /** Leaves the tree for good, and frees everything. To return, create another viewer. */
  close(): void;
}

export const Espalier: new (options: EspalierOptions) => Espalier = StandaloneViewer;
