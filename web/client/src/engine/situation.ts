/** Gathers the facts from which the scheduler decides. Times are in ms from now. */
import { compareKeys, isPlayed, sameKey, type ObjectKey } from "../media/object.js";
import { activeReads } from "./fetching.js";
import type { Link } from "./link.js";
import { isAlive, isInLan, isOpening } from "./links.js";
import { timeTo } from "./player.js";
import type { RelayEngine } from "./relay_engine.js";
import type { RingObject } from "./ring_object.js";
import type {
  Chunk,
  Earlier,
  Interest,
  Neighbour,
  Owner,
  Situation,
} from "./scheduler/situation.js";
import type { Track } from "./track.js";
import { inOrder } from "./types.js";

export function situation(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  left: number,
): Situation {
  const whole = e.cdnSpeed.transferTime(object.descriptor, e.now);
  const neighbours = new Map<string, Neighbour>();
  for (const [peer, link] of e.links) neighbours.set(peer, neighbour(e, track, peer, link));
  return {
    left,
    waited: e.now - object.wantedAt,
    paused: e.now - Math.max(object.wantedAt, object.grownAt),
    isEmpty: !object.holdsAny,
    timing: {
      target: track.target,
      patience: track.patience,
      margin: track.margin,
      reserve: track.reserve,
      lead: track.lead,
      shiftedFor: track.shift && e.now - track.since,
      hadOutage: e.hadOutage,
    },
    interest: interest(e, track, object.key),
    cdn: {
      latency: e.cdnSpeed.latency,
      whole,
      rest: transferTime(e, object),
      interval: whole / object.chunkCount,
      hasFailed: e.now < object.retryAt,
      hasDiffered: e.now < track.mismatchesUntil,
      earlier: earlierDownloads(e, track, object.key),
    },
    neighbours,
    offers: new Map(inOrder(object.offers)),
  };
}

export function interest(e: RelayEngine, track: Track, key: ObjectKey): Interest {
  // A loaded page whose player falls behind will probably leave before it has played what is fetched ahead.
  const fetchesAhead = !(e.overload.lag.isLoaded && track.isPlayerBehind);
  return {
    access: e.mesh.cdn,
    hasPlayer: e.hasPlayer,
    isAskedFor: !!e.ring.get(key)?.isAskedFor,
    isServed: track.isServed && fetchesAhead,
    isInParts: track.isInParts,
    isRoot: track.isRoot,
    forwards:
      track.forwards && fetchesAhead && (track.isServed || e.now >= track.playerFetchesUntil),
    forwardsFromCdn: track.stripes.some((stripe) => stripe.isRoot && stripe.forwards),
  };
}

function neighbour(e: RelayEngine, track: Track, peer: string, link: Link): Neighbour {
  return {
    isAlive: isAlive(e, peer),
    openingFor: isOpening(e, peer) ? e.now - link.since : Infinity,
    isNear: isInLan(e, peer),
    isSource: e.mesh.suppliers.includes(peer) || track.isHadFrom(peer),
    isTaker: e.mesh.takers.includes(peer),
    rtt: link.liveness.rtt ?? 0,
    interval: link.pace.interval,
    silence: link.pace.silence(e.now),
    wasted: link.pace.wasted,
  };
}

export function missingChunk(
  e: RelayEngine,
  track: Track,
  object: RingObject,
  index: number,
): Chunk {
  const { parent, isRoot, forwards } = track.stripeOf(index);
  return { index, owner: owner(e, track, object, index), parent, isRoot, forwards };
}

function owner(e: RelayEngine, track: Track, object: RingObject, index: number): Owner | undefined {
  const fetch = e.fetches.get(object.fetchOf(index));
  if (fetch) return { silence: e.now - (fetch.active ?? e.now) };
  const peer = track.sender(object, index);
  if (!peer) return undefined;
  const assembly = e.links.get(peer)?.assembly;
  return { peer, isArriving: assembly?.chunk === index && sameKey(assembly.object, object.key) };
}

export function earlierDownloads(
  e: RelayEngine,
  track: Track,
  key: ObjectKey,
): Earlier | undefined {
  const earlier = activeReads(e)
    .filter((read) => read.track === key.track && compareKeys(read, key) < 0 && isPlayed(read))
    .sort(compareKeys)
    .filter((read, at, all) => !sameKey(all[at - 1], read));
  if (!earlier[0]) return undefined;
  const objects = [...earlier, key].map((read) => e.ring.get(read));
  return {
    left: timeLeft(e, track, earlier[0]),
    isAskedFor: !!objects[0]?.isAskedFor,
    transfer: objects.reduce(
      (sum, object) => sum + (object ? transferTime(e, object) : track.target),
      0,
    ),
  };
}

/** Returns how long the CDN would send what an object lacks. */
export function transferTime(e: RelayEngine, object: RingObject): number {
  const whole = e.cdnSpeed.transferTime(object.descriptor, e.now);
  return Math.floor((whole * object.missing) / Math.max(1, object.chunkCount));
}

/** Returns how long it takes until the player needs an object. */
export function timeLeft(e: RelayEngine, track: Track, key: ObjectKey): number {
  const modelled = timeTo(e, track, key) ?? track.target * 2;
  const object = e.ring.get(key);
  // Once there is a player, only its own requests are urgent.
  const isTold = object && (object.isAskedFor || !e.hasPlayer);
  const told = isTold ? Math.max(0, object.neededAt - e.now) : Infinity;
  // The playhead says nothing about a player that has jumped to before the peer's start.
  const hasJumped = told < Infinity && isPlayed(key) && !track.isWanted(key);
  return hasJumped ? told : Math.min(told, modelled);
}
