/** Applies what changes the peer's tracks: session openings, assignments, and the player's choice. */
import { MAX_STRIPES } from "../constants/core/frame.js";
import { PARTS } from "../constants/model/ids.js";
import type { TrustedKeys } from "../media/statement.js";
import { setBypass } from "./bypass.js";
import { cancelFetches } from "./fetching.js";
import { offerAgain } from "./links.js";
import { unsubscribe } from "./parents.js";
import { childName, type RelayEngine } from "./relay_engine.js";
import { reclaim } from "./schedule.js";
import { endShift, keepUnplayed } from "./shift.js";
import { clearSpare, keepStatementsOf, startAt, takeSpare } from "./statements.js";
import { Stripe, type Assigned } from "./stripe.js";
import { Track } from "./track.js";
import {
  NO_TRACK,
  compareGenerations,
  peerOf,
  type Assignment,
  type Mesh,
  type TrackAssignment,
} from "./types.js";

export const NO_MESH: Mesh = { suppliers: [], takers: [], servesAll: false, cdn: "open" };
export const NOWHERE: Assigned = { parent: undefined, makeBeforeBreak: false };

export function onWelcome(e: RelayEngine, incarnation: bigint, keys: TrustedKeys): void {
  if (e.incarnation !== incarnation) {
    const known = e.incarnation !== undefined;
    e.incarnation = incarnation;
    e.generation = { incarnation: 0n, term: 0n, index: 0n };
    if (known && [...keys.keys()].sort().join() !== [...e.keys.keys()].sort().join())
      forgetMedia(e);
  }
  e.keys = keys;
  // The new session does not know what the last one reported, so everything is reported again.
  for (const track of e.tracks) for (const stripe of track.stripes) stripe.reported = undefined;
  offerAgain(e);
  e.dirty = true;
}

function forgetMedia(e: RelayEngine): void {
  endShift(e);
  for (const track of [...e.tracks]) dropTrack(e, track);
  e.master = undefined;
  clearSpare(e);
  takeTracks(e);
}

export function onAssignment(e: RelayEngine, assignment: Assignment): void {
  const { generation } = assignment;
  const order = compareGenerations(generation, e.generation);
  if (e.incarnation !== generation.incarnation || order < 0) return;
  // The mesh can change within a generation.
  e.mesh = assignment.mesh ?? NO_MESH;
  if (order > 0) {
    e.generation = generation;
    adopt(e, assignment);
  }
  e.commands.push({ type: "acknowledge", generation });
  e.dirty = true;
}

function adopt(e: RelayEngine, assignment: Assignment): void {
  e.uplink.setOffer(assignment.uploadBps, e.now);
  e.lease.grant(assignment.cdnLease, e.now);
  e.isAloneInLan = assignment.aloneInLan ?? false;
  e.children = new Set(assignment.children.map((child) => child.peer));
  e.stripeChildren = new Map(
    assignment.children.map((child) => [
      childName(child.track, child.stripe, child.peer),
      child.peer,
    ]),
  );
  [e.assigned, e.left] = [assignment.tracks, []];
  takeTracks(e);
}

/** Stops the tracks that the player has left, without waiting for the next assignment. */
export function onTracksWanted(e: RelayEngine, tracks: readonly string[]): void {
  if (tracks.join() !== NO_TRACK) endShift(e);
  e.left = [...e.left, ...e.wanted].filter((name) => !tracks.includes(name));
  e.wanted = tracks;
  e.commands.push({ type: "report_tracks_wanted", tracks });
  takeTracks(e);
  e.dirty = true;
}

/**
 * Whether to take an assigned track. A viewer takes one that its player does not read only for
 * children, or as a root, which downloads nothing until it has some.
 */
function takes(e: RelayEngine, track: string, stripes: readonly Assigned[]): boolean {
  const names = (name: string): boolean => track === name || track === `${name}-parts`;
  const isRead = !e.hasPlayer || e.wanted.length === 0 || e.wanted.some(names);
  const helps =
    [...e.stripeChildren.keys()].some((key) => key.startsWith(`${track}/`)) ||
    stripes.every(({ parent }) => parent === undefined);
  return (isRead || helps) && !e.left.some(names);
}

function takeTracks(e: RelayEngine): void {
  if (e.isShifted) return;
  const wanted = byTrack(e.assigned);
  for (const [name, stripes] of wanted) if (!takes(e, name, stripes)) wanted.delete(name);
  for (const track of [...e.tracks]) if (!wanted.has(track.name)) dropTrack(e, track);
  for (const [name, stripes] of [...wanted].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const track = e.tracks.find((known) => known.name === name);
    if (track) reassign(e, track, stripes);
    else addTrack(e, name, stripes);
  }
  for (const { name, stripes } of e.tracks)
    for (const [number, stripe] of stripes.entries()) {
      stripe.children = [...e.stripeChildren].filter(
        ([key, peer]) => key === childName(name, number, peer),
      ).length;
    }
}

/** Applies a track's new sources. A new stripe begins as a copy of the one that carried its chunks. */
function reassign(e: RelayEngine, track: Track, all: readonly Assigned[]): void {
  for (const number of [...track.stripes.keys()].slice(all.length)) unsubscribe(e, track, number);
  track.stripes = all.map((assigned, number) => {
    const old = track.stripeOf(number);
    const reported = all.length === track.stripes.length ? old.reported : undefined;
    return Object.assign(new Stripe(assigned), old, { assigned, reported });
  });
}

function addTrack(e: RelayEngine, name: string, stripes: readonly Assigned[]): void {
  const track = new Track(name, stripes, e.now, e.config.leastHoldBack);
  if (e.master?.statement.type === "master") track.resolve(e.master.statement);
  e.tracks.push(track);
  e.tracks.sort((a, b) => (a.name < b.name ? -1 : 1));
  takeSpare(e);
}

export function dropTrack(e: RelayEngine, track: Track): void {
  if (track.bypass) setBypass(e, track, false);
  for (const object of e.ring.ofTrack(track.index ?? -1))
    if (object.status === "wanted") reclaim(e, track, object);
  for (const number of track.stripes.keys()) unsubscribe(e, track, number);
  e.tracks = e.tracks.filter((known) => known !== track);
  keepStatementsOf(e, track);
  keepUnplayed(e, track);
  // The track's statements are dropped. If it is assigned again, they must not be skipped as known.
  e.verified.clear();
  const { index } = track;
  if (index === undefined) return;
  cancelFetches(e, (key) => key.track === index);
  for (const link of e.links.values()) link.downstream.dropTrack(index);
  for (const object of e.ring.forgetTrack(index)) e.publish({ type: "evicted", object });
  // Without the parts, the player gets the whole segments.
  const whole = e.trackOf(index - PARTS);
  if (!whole) return;
  whole.playout.stop();
  if (whole.newest) startAt(e, whole, whole.newest);
}

function byTrack(assignments: readonly TrackAssignment[]): Map<string, Assigned[]> {
  const tracks = new Map<string, Assigned[]>();
  for (const { track, stripes } of assignments) {
    const known = tracks.get(track) ?? [];
    const count = Math.min(Math.max(stripes, 1), MAX_STRIPES);
    while (known.length < count) known.push(NOWHERE);
    tracks.set(track, known);
  }
  for (const { track, stripe, source, makeBeforeBreak } of assignments) {
    const stripes = tracks.get(track);
    if (stripes && stripe < stripes.length)
      stripes[stripe] = { parent: peerOf(source), makeBeforeBreak };
  }
  return tracks;
}
