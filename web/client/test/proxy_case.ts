/** Stands in for the shell, the player, the relay engine and the CDN of a recorded case. */
import { NO_TRACK } from "../src/engine/types.js";
import { PARTS } from "../src/constants/model/ids.js";
import { chunkSize, compareKeys } from "../src/media/object.js";
import { ProxyEngine } from "../src/players/proxy_engine.js";

const FOLDER = "https://cdn.example/live";
const SEGMENT_MS = 2_000;
/** No request of a case takes longer. */
const LONGEST_MS = 60_000;

/** What the engine has done in the current step. */
const nothingSeen = () => ({
  hasSampled: false,
  downloads: [] as string[],
  at: undefined as number | undefined,
  within: undefined as number | undefined,
  receives: [] as string[],
  seeks: false,
  isOver: false,
});

export class CaseViewer {
  now = 0;
  beganAt = 0;
  /** The number of objects in a segment, and in the playlist. With parts, each of them is a part. */
  parts: number;
  listed: number;
  tracks: any[];
  objects: any[] = [];
  /** How many bytes of each object have arrived. */
  held = new Map<unknown, number>();
  lost = new Set<unknown>();
  /** The things to come, in the order in which they were added. */
  agenda: { at: number; happen: () => void }[] = [];
  receives = "nothing";
  seen = nothingSeen();
  admission = { isNewcomer: false, sparesCdn: false };
  engine = new ProxyEngine(
    {
      counters: {},
      memoryBytes: 64e6,
      descriptors: (track: number) => this.objects.filter(({ key }) => key.track === track),
      loaded: (key: any) => this.held.get(key) ?? 0,
      readFrom: (key: any, at: number) =>
        at < (this.held.get(key) ?? 0)
          ? this.bytesOf(this.numberOf(key)).buffer.slice(at, this.held.get(key))
          : undefined,
      lag: { usual: 0, worst: 0 },
      isFetching: () => false,
      isUnreadable: (key: any) => this.lost.has(key),
      statistics: () => undefined,
    } as any,
    this.admission,
  );

  constructor(readonly traits: any) {
    this.parts = traits.has_parts ? 4 : 1;
    this.listed = (traits.first ?? 4) - 1;
    this.tracks = (traits.renditions ?? [400_000]).map((bandwidthBps: number, index: number) => {
      return { kind: "variant", index, name: `v${index}`, uri: `v${index}.m3u8`, bandwidthBps };
    });
    this.publish({ type: "header", header: { type: "master", playlist: "", tracks: this.tracks } });
    this.publish({ type: "header", header: { type: "track", track: 0, targetMs: SEGMENT_MS } });
    for (let number = this.listed - 2; number <= this.listed; number++)
      this.planTree(0, number, {});
    while (this.agenda.length > 0) this.advance();
  }

  /** Plays one object, and returns what a step may compare. */
  play(step: any) {
    const { engine, traits } = this;
    const { interval = SEGMENT_MS / this.parts, rendition = 0, behind = 0 } = step;
    this.now = this.beganAt = Math.max(this.now, this.beganAt + interval);
    this.seen = nothingSeen();
    this.admission.sparesCdn = !!step.is_cdn_closed;
    this.listed += 1;
    const number = this.listed - behind;
    const own = step.cdn === "other" ? number + 100 : number;
    this.planTree(rendition, number, step);
    this.plan(step.requested ?? 0, () => {
      const request = {
        url: step.url?.replace("{n}", number) ?? this.urlOf(rendition, number),
        hasCredentials: traits.has_cookie,
        discontinuity: step.discontinuity ?? 0,
        isTimeReported: true,
      };
      const find = () => this.tracks[rendition];
      const behindMs = traits.is_recording ? 600_000 : behind * SEGMENT_MS;
      const track = engine.requested(request, find, behindMs, this.now);
      engine.handle(["request", request, step.buffer ?? 6_000, track, find], this.now);
    });
    while (!this.seen.isOver) {
      this.advance();
      for (const command of engine.tend(this.now)) this.execute(command, step, own);
    }
    const { hasSampled, downloads, at, within, receives, seeks } = this.seen;
    const answer = (hasSampled ? "sampled " : "") + (downloads.join(" ") || "tree");
    return { answer, at, within, receives, seeks };
  }

  get finding() {
    if (this.engine.has("isMarked")) return "marked";
    return this.engine.has("cannotSample") ? "cannot_sample" : undefined;
  }

  get elapsed() {
    return Math.round(this.now - this.beganAt);
  }

  bytesOf(number: number) {
    return new Uint8Array(this.parts > 1 ? 20_000 : 100_000).fill(number);
  }

  keyOf(rendition: number, number: number): any {
    const sequence = BigInt(Math.ceil(number / this.parts));
    const part = (number - 1) % this.parts;
    if (this.parts === 1) return { track: rendition, epoch: 0, kind: "segment", sequence, part };
    return { track: rendition + PARTS, epoch: 0, kind: "part", sequence, part };
  }

  numberOf({ sequence, part }: any) {
    return (Number(sequence) - 1) * this.parts + part + 1;
  }

  urlOf(rendition: number, number: number) {
    const { sequence, part } = this.keyOf(rendition, number);
    return `${FOLDER}/v${rendition}-${sequence}${this.parts > 1 ? `.${part}` : ""}.m4s`;
  }

  plan(ms: number, happen: () => void) {
    this.agenda.push({ at: this.beganAt + ms, happen });
  }

  publish(publication: any) {
    this.engine.handle(["published", publication], this.now);
  }

  /** Plans what the relay engine publishes about an object. */
  planTree(rendition: number, number: number, step: any) {
    const { bypassed, signed = 0, chunks = [0, 0] } = step;
    const bypass = { type: "bypass", track: `v${rendition}`, active: true };
    if (bypassed !== undefined) this.plan(bypassed, () => this.publish(bypass));
    if (signed === "never") return;
    const { length } = this.bytesOf(number);
    const descriptors = this.tracks.map(({ index }) => ({
      key: this.keyOf(index, number),
      uri: this.urlOf(index, number),
      durationMs: SEGMENT_MS / this.parts,
      length,
    }));
    this.plan(signed, () => {
      this.objects.push(...descriptors);
      this.objects.sort((one, other) => compareKeys(one.key, other.key));
      for (const descriptor of descriptors) this.publish({ type: "listed", descriptor });
    });
    const { key } = descriptors[rendition]!;
    if (step.is_lost) this.lost.add(key);
    for (const [index, ms] of step.is_lost ? [] : chunks.entries())
      this.plan(ms, () => {
        this.held.set(key, Math.min(length, (index + 1) * chunkSize(key.kind)));
        this.publish({ type: "chunk" });
      });
  }

  /** Goes on to the next event or timeout. */
  advance() {
    this.agenda.sort((one, other) => one.at - other.at);
    const { timeout } = this.engine;
    const next = (this.agenda[0]?.at ?? Infinity) <= timeout ? this.agenda.shift() : undefined;
    this.now = Math.max(this.now, next?.at ?? timeout);
    if (this.elapsed > LONGEST_MS) throw new Error("a request is forgotten");
    next?.happen();
  }

  /** `own` is the number whose bytes the viewer's CDN has. */
  execute([type, subject, detail, withinMs]: any, step: any, own: number) {
    const { seen } = this;
    if (type === "want") seen.within = Math.round(withinMs);
    else if (type === "seeks") seen.seeks = true;
    else if (type === "tracks") this.receive(subject.join().replace(NO_TRACK, "nothing"));
    else if (type === "sample") this.sample(subject, detail, step, own);
    else if (type === "complete") this.complete(subject, detail, step);
    else if (type === "reply" && detail.type === "cdn") this.download(subject, step, own);
    else if (type === "reply" && detail.type === "end") {
      seen.at ??= this.elapsed;
      seen.isOver = true;
    }
  }

  receive(names: string) {
    if (names !== this.receives) this.seen.receives.push(`${names} at ${this.elapsed}`);
    this.receives = names;
  }

  sample(request: any, ranges: number[][], step: any, own: number) {
    const samples = ranges.map(([from, to]) => this.bytesOf(own).subarray(from, to));
    const answer = step.cdn === "fails" ? [] : samples;
    this.seen.hasSampled = true;
    this.plan(this.elapsed, () => {
      const bytes = this.traits.ignores_ranges ? undefined : answer;
      this.engine.handle(["sampled", request, bytes], this.now);
    });
  }

  /** Notes a request to the CDN, and returns how long it takes. */
  ask(what: string, bytes: number, step: any) {
    this.seen.downloads.push(what);
    this.seen.at = this.elapsed;
    return Math.floor((bytes * 8_000) / (step.cdn_bps ?? 8_000_000));
  }

  complete(request: any, { sent, tail, total }: any, step: any) {
    const ms = this.ask("rest", total - sent + tail.length, step);
    const isComplete = (step.cdn ?? "same") === "same" && !this.traits.ignores_ranges;
    this.plan(this.elapsed + (isComplete ? ms : 0), () => {
      if (isComplete) this.engine.handle(["downloaded", total - sent, ms, ms], this.now);
      this.engine.handle(["completed", request, isComplete], this.now);
    });
  }

  download(request: any, step: any, own: number) {
    const { length } = this.bytesOf(own);
    const ms = this.ask("cdn", length, step);
    this.seen.isOver = step.cdn === "fails";
    if (this.seen.isOver) return;
    this.plan(this.elapsed + ms, () => {
      const { hashedFor } = this.engine.fetched(request, length, ms, this.now);
      const equals = ({ key }: any) => this.numberOf(key) === own;
      const evidence = { request, isRedirected: false, equals };
      if (hashedFor) this.engine.handle(["observed", hashedFor, evidence], this.now);
      this.seen.isOver = true;
    });
  }
}
