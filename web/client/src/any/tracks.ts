/**
 * Finds the track to which a segment belongs. The tree has no statements about tracks that the viewer
 * does not receive, so their playlists give examples of URLs.
 */
import type { MasterTrack } from "../media/statement.js";
import type { Names } from "../players/names.js";

/** How many parts of the file's name may differ. Dates and hours change now and then. */
export const MOST_IN_NAME = 2;
/** How many URLs of a playlist serve as examples. */
const EXAMPLES = 12;

export interface Identified {
  readonly track: MasterTrack;
  /** Whether the player's URLs are those of the tree. */
  readonly isExact: boolean;
}

export class Tracks {
  /** For each playlist, examples of its segments and of its parts. */
  private readonly examples = new Map<string, string[][]>();
  private readonly reads = new Map<string, Promise<unknown>>();

  constructor(
    private readonly names: Names,
    private readonly request: (url: string) => Promise<Response>,
  ) {}

  /** Reads playlists until one has URLs like this one, and returns {@link known}. */
  async of(url: string, tracks: readonly MasterTrack[]): Promise<Identified | undefined> {
    for (const track of tracks) {
      if (this.known(url, tracks)?.isExact) break;
      await this.load(track);
    }
    return this.known(url, tracks);
  }

  hasAll(tracks: readonly MasterTrack[]): boolean {
    return tracks.every(({ name }) => this.examples.has(name));
  }

  /** Returns the track whose known URLs are most like this one, unless there is none or several. */
  known(url: string, tracks: readonly MasterTrack[]): Identified | undefined {
    let [best, least]: [MasterTrack[], number] = [[], Infinity];
    for (const track of tracks) {
      const distances = (this.examples.get(track.name) ?? []).map((urls) =>
        this.distance(url, urls),
      );
      const distance = Math.min(...distances);
      if (distance === 0) return { track, isExact: true };
      if (distance < least) [best, least] = [[track], distance];
      else if (distance === least) best.push(track);
    }
    const [track, another] = best;
    return track && !another && least < Infinity ? { track, isExact: false } : undefined;
  }

  private distance(url: string, examples: readonly string[]): number {
    const pattern = this.names.pattern(examples);
    if (!pattern) return Infinity;
    const misfits = this.names.misfits(url, pattern);
    const inName = misfits.filter((place) => place.startsWith("0."));
    return inName.length > MOST_IN_NAME ? Infinity : misfits.length;
  }

  private load({ name, uri }: MasterTrack): Promise<unknown> {
    // The examples from an MPD change with its programme.
    const key = name + new URL(uri).hash;
    const read =
      this.reads.get(key) ??
      this.read(uri)
        .catch(() => [])
        .then((urls) => this.examples.set(name, urls));
    this.reads.set(key, read);
    return read;
  }

  private async read(uri: string): Promise<string[][]> {
    // The signer puts examples into the address of a track that comes from an MPD.
    const given = new URLSearchParams(new URL(uri).hash.slice(1)).getAll("example");
    if (given.length > 0) return [given];
    const answer = await this.request(uri);
    const text = answer.ok ? await answer.text() : "";
    const found = (expression: RegExp): string[] =>
      [...text.matchAll(expression)]
        .slice(-EXAMPLES)
        .map(([, url = ""]) => new URL(url.trim(), answer.url || uri).href);
    return [found(/^([^#\s].*)$/gm), found(/^#EXT-X-PART:.*?URI="([^"]*)"/gm)];
  }
}
