/** What the parts of the proxy engine share: the time, what they may look at, and their commands. */
import type { Reply } from "../any/messages.js";
import type { ObjectKey } from "../media/object.js";
import type { Place } from "../media/place.js";
import type { MasterTrack } from "../media/statement.js";
import type { Viewer } from "../viewer.js";
import type { AdmissionClient } from "./admission_client.js";
import type { Requested } from "./matcher.js";

/** A request of the player. The shell also uses it as the request's id. */
export interface PlayerRequest extends Requested {
  /** Whether the player is told how long the response took, so that it need not be paced. */
  readonly isTimeReported?: boolean;
  /** Whether the front end does not see the first responses of a recording. */
  readonly missesStart?: boolean;
}

/** A task for the shell. */
export type Command<Request extends PlayerRequest = PlayerRequest> =
  | readonly ["reply", Request, Reply]
  /** Read these ranges from the request's URL, and report them as `sampled`. */
  | readonly ["sample", Request, readonly (readonly [from: number, to: number])[]]
  /** Send the rest of a response from the CDN, and report that it is `completed`. */
  | readonly ["complete", Request, { sent: number; tail: Uint8Array; total: number }]
  /** Ask the relay engine for an object, and report if it is `refused`. */
  | readonly ["want", Request, ObjectKey, withinMs: number]
  /** Read a track's playlist, and report what it has `listed`. */
  | readonly ["list", MasterTrack]
  /** Tell the relay engine of a download of the player, and the time before and after its head. */
  | readonly ["measured", bytes: number, latency: number, transfer: number]
  /** Name this speed in the next check-in. */
  | readonly ["speed", bps: number]
  | readonly ["fetches", ObjectKey]
  | readonly ["seeks", Place]
  | readonly ["tracks", readonly string[]]
  /** Take whole segments instead of parts. */
  | readonly ["whole"];

export interface Context {
  /** In ms. */
  now: number;
  readonly commands: Command[];
  /** The viewer's relay engine. The proxy engine only looks at it. */
  readonly viewer: Pick<
    Viewer,
    | "counters"
    | "descriptors"
    | "isFetching"
    | "isUnmarked"
    | "isUnreadable"
    | "lag"
    | "loaded"
    | "memoryBytes"
    | "readFrom"
    | "statistics"
  >;
  readonly admission: Pick<AdmissionClient, "isNewcomer" | "sparesCdn">;
}
