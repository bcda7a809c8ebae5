/** Tells neighbours which chunks of a sought object this peer has, and learns the same about them. */
import type { ObjectKey } from "../media/object.js";
import { send } from "./links.js";
import type { RelayEngine } from "./relay_engine.js";
import { OPEN, PUSHED, type RingObject } from "./ring_object.js";
import { depends, serves } from "./serving.js";
import type { Track } from "./track.js";
import { inOrder } from "./types.js";

/** Asks each neighbour once which chunks of an object it has. */
export function seek(e: RelayEngine, track: Track, { key, offers }: RingObject): void {
  for (const [peer, link] of inOrder(e.links)) {
    if (!link.isReady || offers.has(peer)) continue;
    if (track.shift && !e.mesh.suppliers.includes(peer)) continue;
    offers.set(peer, "sought");
    link.liveness.expect(e.now);
    send(e, peer, { type: "seek", object: key });
    link.pace.forgive();
  }
}

export function onHave(e: RelayEngine, peer: string, key: ObjectKey, chunks: Uint8Array): void {
  const offers = e.ring.get(key)?.offers;
  e.dirty ||= offers?.get(peer) === "sought";
  if (offers?.has(peer)) offers.set(peer, chunks);
}

/** Frees the chunks that a neighbour will not send. */
export function onUnavailable(e: RelayEngine, peer: string, key: ObjectKey): void {
  const [track, object] = [e.trackOf(key.track), e.ring.get(key)];
  if (!track || object?.status !== "wanted") return;
  const wasAsked = object.claimed(peer).length > 0;
  object.forget(peer);
  // The answer to a request says nothing about what the same peer pushes.
  for (const chunk of wasAsked ? [] : object.claimed(PUSHED))
    if (track.stripeOf(chunk).parent === peer) object.claims[chunk] = OPEN;
  // After a request that has only expired, another SEEK shows what the neighbour has.
  if (!wasAsked) object.offers.set(peer, "refused");
  e.dirty = true;
}

/** Sends a HAVE for each sought object whose chunks have changed. */
export function advertise(e: RelayEngine): void {
  const hasSpare =
    e.uplink.hasSpare && !e.overload.lag.isStrained && e.now >= e.overload.childlessUntil;
  for (const [peer, { downstream }] of inOrder(e.links))
    downstream.sought = downstream.sought.filter((sought) => {
      const object = e.ring.get(sought.object);
      const missing = object?.missing ?? Infinity;
      if (sought.told !== missing && serves(e, peer) && (hasSpare || depends(e, peer))) {
        sought.told = missing;
        const chunks = object?.bitmap() ?? new Uint8Array();
        send(e, peer, { type: "have", object: sought.object, chunks });
      }
      return missing > 0;
    });
}
