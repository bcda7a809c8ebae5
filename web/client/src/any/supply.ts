/** Supplies the requests of the player, and follows the renditions that they are for. */
import type { Publication } from "../engine/types.js";
import type { Espalier } from "../espalier.js";
import { PARTS_INDEX } from "../media/limits.js";
import { keyText, type ByteRange } from "../media/object.js";
import type { Descriptor, MasterTrack } from "../media/statement.js";
import { Demand } from "../players/demand.js";
import { digestOf, type Digest } from "../players/objects.js";
import { Rate } from "../players/rate.js";
import { Samples } from "../players/samples.js";
import { Use } from "../players/use.js";
import { Catalogue } from "./catalogue.js";
import { Delivery, type Source } from "./delivery.js";
import { OWN, isOfInterest, type Asked, type Reply, type Report } from "./messages.js";
import { Names } from "../players/names.js";
import { MOST_IN_NAME, Tracks } from "./tracks.js";

/** How often a delivery looks at the player's buffer, in ms. */
const GLANCE_MS = 100;
/** How many segments from the CDN are kept until the tree has their statements. */
const MAX_EVIDENCE = 6;
/** Headers that belong to one request. */
const NOT_REPEATED = /^(range|cmcd-.*|if-.*|accept|user-agent|sec-.*)$/;

export class Supply {
  readonly names = new Names();
  catalogue = new Catalogue(this.names, () => this.descriptors);
  use = new Use();
  /** The last segment of any stream that the page has requested. */
  lastUrl = "";
  /** Whether the viewer's own URLs cannot be compared with the tree. */
  lacksRanges = false;
  /** The bytes of the stream that the player has read from the CDN. */
  plainBytes = 0;
  private readonly rate = new Rate();
  private tracks = new Tracks(this.names, (url) => this.request(url, {}));
  private readonly deliveries = new Set<Delivery>();
  private master: readonly MasterTrack[] = [];
  private demand: Demand | undefined;
  /** When each track was last requested. */
  private readonly requestedAt = new Map<string, number>();
  private evidence: { url: string; digest: Digest }[] = [];
  /** The player's last request for an object in the tree. */
  private model: Asked | undefined;

  constructor(
    private readonly viewer: () => Espalier,
    private readonly buffer: () => number,
  ) {}

  private get descriptors(): (readonly Descriptor[])[] {
    const names = this.demand?.names ?? [];
    const indices = this.master.flatMap(({ name, index }) => (names.includes(name) ? index : []));
    return indices
      .flatMap((index) => [index, index + PARTS_INDEX])
      .map((index) => this.viewer().descriptors(index));
  }

  /** Forgets the channel's tracks, because another channel follows. */
  forget(): void {
    this.catalogue = new Catalogue(this.names, () => this.descriptors);
    this.tracks = new Tracks(this.names, (url) => this.request(url, {}));
    [this.master, this.demand] = [[], undefined];
  }

  take(publication: Publication): void {
    const { counters } = this.viewer();
    if (publication.type === "chunk") {
      if (counters) this.rate.chunk(keyText(publication.object), counters);
      return;
    }
    if (publication.type === "header" && publication.header.type === "master") {
      this.master = publication.header.tracks;
      this.demand ??= new Demand(this.master);
    } else if (publication.type === "header" && publication.header.type !== "master") {
      // A player of parts may still request whole segments, which grow.
      const { track, targetMs } = publication.header;
      if (track < PARTS_INDEX) this.use.segmentMs = targetMs;
    } else if (publication.type === "complete") {
      this.rate.complete(keyText(publication.object));
      if (this.demand?.flows(publication.object.track % PARTS_INDEX)) this.receive();
    }
    // The engine is still at work, and more may follow.
    queueMicrotask(this.look);
  }

  private readonly look = (): void => {
    this.evidence = this.evidence.filter(({ url, digest }) => {
      const isProven = this.catalogue.prove(url, digest);
      if (!isProven) return true;
      this.use.taken(performance.now());
      this.use.timed(performance.now(), digest.length, true);
      return false;
    });
    for (const delivery of this.deliveries) delivery.look();
  };

  private receive(): void {
    this.viewer().wantTracks(this.demand?.names ?? []);
  }

  /**
   * Notes a request of the page, and returns whether it may be for the channel. While the player reads the
   * channel under known names, similar ones belong to something else, such as a preview.
   */
  concerns(url: string): boolean {
    const { catalogue, tracks, master, use } = this;
    if (!isOfInterest(catalogue.places, url)) return false;
    this.lastUrl = url;
    const now = (use.askedAt = performance.now());
    const isExact = catalogue.fits(url) || tracks.known(url, master)?.isExact === true;
    if (isExact) use.matched(now);
    if (!this.viewer().counters) return false;
    void this.follow(url);
    const mayBeNew = use.isLongAgo(use.matchedAt, now) || !tracks.hasAll(master);
    return (
      isExact ||
      (mayBeNew && (catalogue.fits(url, MOST_IN_NAME) || tracks.known(url, master) !== undefined))
    );
  }

  /** Changes to the track of a request. Of two renditions that play at once, the better one stays. */
  private async follow(url: string): Promise<void> {
    const { track, isExact } = (await this.tracks.of(url, this.master)) ?? {};
    const { use, demand, requestedAt } = this;
    const now = performance.now();
    if (!track || !demand || !(isExact || use.isLongAgo(use.matchedAt, now))) return;
    const [current = track, before = -Infinity] = [
      demand.reads(track.kind),
      requestedAt.get(track.name),
    ];
    requestedAt.set(track.name, now);
    const alternates = !use.isLongAgo(before, now) && (requestedAt.get(current.name) ?? 0) > before;
    if (alternates && current.bandwidthBps > track.bandwidthBps) return;
    // Only whole segments can prove that two URLs are the same.
    if (!isExact) this.viewer().takeParts(false);
    if (demand.asked(track)) this.receive();
  }

  /** Handles a request that {@link concerns} the channel. */
  asked(asked: Asked, port: MessagePort): void {
    const header = new Headers(asked.headers).get("Range");
    const requested = { url: asked.url, range: rangeOf(header) };
    const timer = setInterval(() => {
      delivery.look();
    }, GLANCE_MS);
    const end = (): void => {
      clearInterval(timer);
      delivery.samples?.cancel();
      this.deliveries.delete(delivery);
    };
    let sent = 0;
    const delivery = new Delivery(this.source(asked), requested, (reply: Reply) => {
      if (reply.type === "bytes") sent += reply.body.byteLength;
      port.postMessage(reply, reply.type === "bytes" ? [reply.body] : []);
      if (!delivery.isOver) return;
      end();
      if (reply.type === "end") this.use.timed(performance.now(), sent, false);
      this.ended(delivery, asked);
    });
    port.onmessage = ({ data }: MessageEvent<Report>) => {
      end();
      if (data.type === "read") this.read(asked.url, data, delivery);
    };
    this.deliveries.add(delivery);
    delivery.look();
  }

  private ended({ found, isRefuted, samples }: Delivery, asked: Asked): void {
    if (found || !this.model) this.model = asked;
    // While nothing is shared, a place in the tree costs nothing.
    if (this.catalogue.isUnread) this.use.begin(performance.now());
    this.lacksRanges = samples?.lacksRanges ?? this.lacksRanges;
    if (!found || found.isUnread || isRefuted) return;
    this.names.learn(asked.url, found.uri);
    this.use.taken(performance.now());
  }

  private readonly count = (bytes: number): void => {
    this.plainBytes += bytes;
    this.viewer().countPlain(bytes);
  };

  private read(
    url: string,
    { body, ms }: { body: ArrayBuffer; ms: number },
    { found, isRefuted }: Delivery,
  ): void {
    this.count(body.byteLength);
    this.rate.measured(body.byteLength, ms);
    if (found) {
      if (!isRefuted && !found.isUnread) this.use.timed(performance.now(), body.byteLength, true);
      return;
    }
    void digestOf(body).then((digest) => {
      this.evidence.push({ url, digest });
      this.look();
      if (this.evidence.length > MAX_EVIDENCE) this.evidence.shift();
    });
  }

  private source(asked: Asked): Source {
    const { catalogue, rate, buffer } = this;
    /** Returns by how much the other variants' bandwidths exceed that of an object's own. */
    const others = ({ key }: Descriptor): { own: number; all: number[] } => {
      const track = this.master.find(({ index }) => index === key.track % PARTS_INDEX);
      const variants = this.master.filter(({ kind }) => kind === "variant" && kind === track?.kind);
      return { own: track?.bandwidthBps ?? 0, all: variants.map((one) => one.bandwidthBps) };
    };
    const hasLower = (object: Descriptor): boolean => {
      const { own, all } = others(object);
      return all.some((bandwidth) => bandwidth < own);
    };
    const probes = (object: Descriptor): boolean => {
      const { own, all } = others(object);
      const better = all.filter((bandwidth) => bandwidth > own);
      return better.length > 0 && rate.isWorthAProbe(Math.min(...better));
    };
    const samples = (object: Descriptor): Samples | undefined => {
      if (this.names.areDeclaredSame(asked.url, object.uri)) return undefined;
      const read = new Samples(object, (init) => this.send(asked.url, init, asked));
      void read.done.then(this.count).then(this.look);
      return read;
    };
    const adapts = this.master.filter(({ kind }) => kind === "variant").length > 1;
    return { viewer: this.viewer(), catalogue, rate, buffer, adapts, hasLower, probes, samples };
  }

  /** Sends a request to the CDN as the player would, or else as the signer has. */
  async request(url: string, init: RequestInit): Promise<Response> {
    const own = this.names.ownUrl(url, this.lastUrl);
    const answer = await this.send(own, init);
    return answer.ok || own === url ? answer : this.send(url, init);
  }

  private send(url: string, init: RequestInit, model = this.model): Promise<Response> {
    const headers = new Headers(init.headers);
    const isSameHost = model && new URL(model.url).origin === new URL(url).origin;
    if (!isSameHost) return fetch(url + OWN, init);
    for (const [name, value] of model.headers)
      if (!NOT_REPEATED.test(name)) headers.set(name, value);
    return fetch(url + OWN, { ...init, headers, credentials: model.credentials });
  }
}

/** Parses a `Range` header. One that has no end, or several ranges, matches no object. */
function rangeOf(header: string | null): ByteRange | undefined {
  if (header === null) return undefined;
  const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(header) ?? [];
  return { offset: Number(first), length: Number(last) - Number(first) + 1 };
}
