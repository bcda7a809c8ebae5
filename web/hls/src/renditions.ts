/**
 * Finds the track in the tree that a viewer's own playlist belongs to, by the attributes in
 * both master playlists. Pure.
 */
import type { MasterHeader, MasterTrack } from "@espalier/client";
import type Hls from "hls.js";
import type { Fragment } from "hls.js";

/** A media playlist, as the player knows it. */
export interface Rendition {
  readonly kind: MasterTrack["kind"];
  readonly uri: string;
  /** The attributes of its tag in the master playlist. Empty if there is no master playlist. */
  readonly attributes: Readonly<Record<string, unknown>>;
}

/**
 * The attributes that must be equal, the most reliable set first. Some services write a master
 * playlist for each viewer, with another order and other bandwidths.
 */
const TRAITS: Readonly<Record<MasterTrack["kind"], readonly (readonly string[])[]>> = {
  variant: [
    ["BANDWIDTH", "RESOLUTION", "CODECS", "FRAME-RATE", "AUDIO", "VIDEO"],
    ["BANDWIDTH", "RESOLUTION"],
    ["RESOLUTION", "CODECS", "FRAME-RATE"],
  ],
  audio: [
    ["GROUP-ID", "LANGUAGE", "NAME"],
    ["LANGUAGE", "NAME"],
  ],
  video: [["GROUP-ID", "NAME"]],
  subtitles: [
    ["GROUP-ID", "LANGUAGE", "NAME"],
    ["LANGUAGE", "NAME"],
  ],
};

/** Returns the playlist that lists a fragment. */
export function renditionOf(hls: Hls, { type, level, baseurl }: Fragment): Rendition {
  const [kind, playlists] = (
    {
      main: ["variant", hls.levels],
      audio: ["audio", hls.audioTracks],
      subtitle: ["subtitles", hls.subtitleTracks],
    } as const
  )[type];
  const playlist = playlists[level];
  return { kind, uri: String(playlist?.url ?? baseurl), attributes: playlist?.attrs ?? {} };
}

/** Returns the track of a rendition, or undefined if there is none or it cannot be identified. */
export function trackOf(rendition: Rendition, master: MasterHeader): MasterTrack | undefined {
  const { kind, uri, attributes } = rendition;
  const tracks = master.tracks.filter((track) => track.kind === kind);
  const literal = tracks.find((track) => track.uri === uri);
  // A single variant must be the right one. A single audio track may have another language.
  if (literal || (tracks.length === 1 && kind === "variant")) return literal ?? tracks[0];
  const declared = attributesOf(master.playlist);
  for (const [rank, names] of TRAITS[kind].entries()) {
    const same = tracks.filter((track) => {
      const theirs = declared.get(track.name);
      return theirs && names.every((name) => textOf(attributes[name]) === (theirs.get(name) ?? ""));
    });
    // Tracks with all attributes equal are the same stream at several URLs.
    if (rank === 0 || same.length === 1) if (same[0]) return same[0];
  }
  return undefined;
}

/**
 * Returns the attributes of each track by its name. The master playlist lists a
 * track as `NAME/index.m3u8`.
 */
function attributesOf(playlist: string): Map<string, Map<string, string>> {
  const found = new Map<string, Map<string, string>>();
  const tags = /^#EXT-X-(?:STREAM-INF|MEDIA):(.*)(?:\r?\n([^#].*))?/gm;
  for (const [, list = "", below = ""] of playlist.matchAll(tags)) {
    const attributes = new Map<string, string>();
    // Without a limit, a long word would be read to its end from each of its letters.
    for (const [, name = "", value = ""] of list.matchAll(/([A-Z0-9-]{1,64})=("[^"]*"|[^,]*)/g))
      attributes.set(name, value.replace(/"/g, "").trim());
    const name = /^([a-z0-9-]+)\/index\.m3u8/.exec(attributes.get("URI") ?? below)?.[1];
    if (name) found.set(name, attributes);
  }
  return found;
}

const textOf = (value: unknown): string => (typeof value === "string" ? value : "");
