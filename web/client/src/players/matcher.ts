/**
 * Decides whether a player's request means a signed object: by its URL, its date and evidence from its
 * bytes, never by a sequence number. Pure. The native viewer has the same rules, and both run
 * `proto/vectors/matcher.json`.
 *
 * A request with the signer's URL and no credentials means that object. Any other viewer must first get
 * the signed bytes from its own CDN, which also shows how its URLs differ. That evidence holds until
 * the next discontinuity, so ads are never sampled. At a CDN without ranges, a parameter for the session is
 * ignored once the audience has shown that everybody gets the same bytes.
 *
 * Other bytes before that proof may be a watermark, an ad or a regional programme. They raise a {@link Doubt},
 * which ends when the evidence changes.
 *
 * Behind live, they may also mean that the recording was replaced. They then *refute* the signed version: the
 * viewer needs equal bytes and samples even for the signer's URLs, until the signer begins a new epoch.
 *
 * Each kind of track needs its own matcher: equal audio says nothing about the video. Init sections
 * never match, because packagers write new ones under the same name.
 */
import { findLast, lastOf } from "../compat/arrays.js";
import {
  DRIFTED_DATES_MS,
  EQUAL_DATES_MS,
  EXAMPLES,
  FIRST_PAUSE,
  FOLLOWED,
  LONGEST_PAUSE,
  MAX_EVIDENCE,
  MAX_STRIKES,
  PROOFS,
  REPORTED,
  VOUCHED_PROOFS,
} from "../constants/proxy/matcher.js";
import {
  compareKeys,
  isInParts,
  isPlayed,
  type ByteRange,
  type ObjectKey,
} from "../media/object.js";
import type { Descriptor } from "../media/statement.js";
import { byAnalogy, type Difference, type Urls } from "./urls.js";

/** How many of a track's newest objects are searched. */
const SEARCHED = 512;

export interface Requested {
  readonly url: string;
  readonly range?: ByteRange | undefined;
  /** Whether cookies or headers tell the CDN who the viewer is. */
  readonly hasCredentials?: boolean | undefined;
  /** A whole segment's date, and the discontinuity sequence, where the player's playlist is known. */
  readonly dateMs?: number | undefined;
  readonly discontinuity?: number | undefined;
}

/** A whole response from the viewer's CDN. */
export interface Evidence {
  readonly request: Requested;
  readonly isRedirected: boolean;
  readonly equals: (object: Descriptor) => boolean;
}

/**
 * `serve` the object; serve it if a `sample` from the viewer's URL agrees; `wait` for the one that
 * follows it; or use the CDN, because the request is in the `past` or for another reason.
 */
export type Match =
  | { readonly verdict: "serve" | "sample" | "wait"; readonly object: Descriptor }
  | { readonly verdict: "past" | "cdn"; readonly object?: undefined };

/** The latest request that had the bytes of an object. */
interface Pair {
  readonly request: Requested;
  readonly object: Descriptor;
  /** The viewer's value in each field that differs, or undefined if it may be anything. */
  readonly fields: ReadonlyMap<string, string | undefined>;
  readonly isRedirected: boolean;
}

/** The viewer has got bytes of its own under the channel's names, before it had proved that it gets the same. */
interface Doubt {
  /** The last such request. */
  readonly request: Requested;
  /** How often such bytes have begun. An A/B watermark keeps coming back, but an ad comes once. */
  readonly strikes: number;
  readonly pause: number;
  /** The number of requests since. It is infinite if the doubt only asks for more proofs. */
  age: number;
}

export class Matcher {
  /** Set if the CDN ignores `Range`, so that no samples can be taken. */
  lacksRanges = false;
  /** Set while the player is behind live, or in a recording. */
  isShifted = false;
  /** An object there for which the viewer's CDN has other bytes. */
  #refuted: ObjectKey | undefined;
  #doubt: Doubt | undefined;
  #pair: Pair | undefined;
  #proofs = 0;
  #wasProven = false;
  /** Whether the audience has shown that the stream is unmarked, and whether the viewer relies on that. */
  #isUnmarked = false;
  #isVouched = false;
  #evidence: Evidence[] = [];
  /** The responses that came before the latest proof. */
  #outdated: readonly Evidence[] = [];
  /** The newest object that the player has requested. */
  #last: ObjectKey | undefined;

  constructor(private readonly urls: Urls) {}

  /** Whether the viewer gets bytes of its own under the channel's names. */
  get isMarked(): boolean {
    return this.staysOut || (!!this.#doubt && this.#doubt.age < REPORTED);
  }

  /** Whether it leaves the tree for that reason, until its next try. */
  get staysOut(): boolean {
    if (!this.#doubt) return false;
    const { age, strikes, pause } = this.#doubt;
    return age < (strikes > 1 ? LONGEST_PAUSE * (strikes - 1) : pause);
  }

  /** Whether the viewer gets the signed bytes, but cannot share them for want of samples. */
  get cannotSample(): boolean {
    return this.lacksRanges && !!this.#pair?.fields.size && !this.#ignoresSession;
  }

  /** Only a session may be ignored, because a token may select a regional programme at any time. */
  get #ignoresSession(): boolean {
    const pair = this.#pair;
    if (!pair || pair.isRedirected || !this.lacksRanges || !this.#isVouched) return false;
    return [...pair.fields.keys()].every((field) => /^\?.*session/i.test(field));
  }

  /** How many segments in a row were equal although the CDN knows who the viewer is. */
  get equalSegments(): number {
    const pair = this.#pair;
    return pair && isPersonal(pair, pair.request) && !this.#doubt ? this.#proofs : 0;
  }

  /**
   * Sets what the audience has shown. A viewer that already relies on it goes on sampling. Otherwise one ad
   * would send a whole audience back to the CDN.
   */
  vouch(isUnmarked: boolean): void {
    this.#isUnmarked = isUnmarked;
    this.#isVouched ||= isUnmarked && this.equalSegments >= VOUCHED_PROOFS;
  }

  /** Learns from each request, also from one that the tree has no use for, whether a doubt is outdated. */
  requested({ url, discontinuity }: Requested): void {
    const doubt = this.#doubt;
    if (!doubt) return;
    doubt.age += 1;
    if (doubt.strikes > 1) return;
    if (discontinuity !== doubt.request.discontinuity) this.#doubt = undefined;
    if (!byAnalogy(url, doubt.request.url, doubt.request.url)) doubt.age = Infinity;
  }

  get #neededProofs(): number {
    return PROOFS * (1 + Math.min(this.#doubt?.strikes ?? 0, MAX_STRIKES));
  }

  /** `track` has the descriptors of the track that the request is for, in order. */
  match(request: Requested, track: readonly Descriptor[]): Match {
    const objects = current(track);
    if (this.staysOut) return { verdict: "cdn" };
    const object = this.#find(request, objects);
    if (!object) return this.#place(request, objects);
    const { key, uri, isUnread } = object;
    const isPast = this.#last?.track === key.track && isLaterSegment(this.#last, key);
    if (!isPast) this.#last = key;
    const isExact = this.urls.differences(request.url, uri).length === 0;
    if (this.#refuted?.track === key.track && this.#refuted.epoch !== key.epoch)
      this.#refuted = undefined;
    const isRefuted = this.isShifted && !!this.#refuted;
    const isPlain = isExact && !request.hasCredentials && !isRefuted;
    if (isUnread || !(isPlain || this.#isProven(request, object))) return { verdict: "cdn" };
    const canSample = !this.lacksRanges && !this.#pair?.isRedirected;
    // Two more requests for each part would cost more than they save.
    const needsNoSample =
      (isExact && (isPlain || !canSample || isInParts(key.track))) || this.#ignoresSession;
    if (needsNoSample && !isRefuted && isCertain(request, object, objects, isPast))
      return { verdict: "serve", object };
    return canSample ? { verdict: "sample", object } : { verdict: "cdn" };
  }

  /** Whether segments were equal, but not enough of them yet. */
  get isProving(): boolean {
    return this.#pair !== undefined && !this.#isProven(this.#pair.request, this.#pair.object);
  }

  /** Returns the object at the request's position, even if the viewer may not get it. */
  locate(request: Requested, track: readonly Descriptor[]): Descriptor | undefined {
    return this.#find(request, current(track));
  }

  /** Keeps a response for {@link weigh}. */
  observe(evidence: Evidence): void {
    this.#evidence = [...this.#evidence, evidence].slice(-MAX_EVIDENCE);
  }

  /** Compares the responses with what is signed by now. Returns the last request with equal bytes. */
  weigh(track: readonly Descriptor[]): Requested | undefined {
    if (this.#evidence.length === 0) return undefined;
    const objects = current(track);
    const before = this.#pair;
    this.#evidence = this.#evidence.filter((evidence, position, all) => {
      const [equal, another] = objects.filter(evidence.equals);
      // Silence has the same bytes in many segments, which proves nothing.
      if (equal && !another) {
        this.#prove(evidence, equal);
        this.#outdated = all.slice(0, position);
      }
      return !equal && !this.#contradicts(evidence, objects);
    });
    return this.#pair === before ? undefined : this.#pair?.request;
  }

  /** Records whether a sample agreed with its object. */
  sampled(request: Requested, object: Descriptor, isEqual: boolean): void {
    this.#pair = isEqual && this.#pair ? { ...this.#pair, request, object } : undefined;
  }

  /** Returns the URL at which the player would request an object, if the evidence shows it. */
  ownUrl(uri: string): string | undefined {
    const pair = this.#pair;
    if (!pair || pair.isRedirected) return undefined;
    return byAnalogy(uri, pair.object.uri, pair.request.url);
  }

  /** Returns the pair, unless a discontinuity or a change of rendition lies in between. */
  #pairFor(request: Requested, { key, discontinuitySequence }: Descriptor): Pair | undefined {
    const pair = this.#pair;
    const isSameRun =
      pair?.object.key.track === key.track &&
      pair.object.key.epoch === key.epoch &&
      pair.object.discontinuitySequence === discontinuitySequence &&
      pair.request.discontinuity === request.discontinuity;
    return isSameRun ? pair : undefined;
  }

  /** Returns the differences between the two URLs that the evidence does not explain. */
  #unexplained(request: Requested, object: Descriptor): Difference[] {
    const fields = this.#pairFor(request, object)?.fields;
    return this.urls
      .differences(request.url, object.uri)
      .filter(({ field, own }) => !fields?.has(field) || (fields.get(field) ?? own) !== own);
  }

  /** Returns the object with the request's name. Only the date can choose among several. */
  #find(request: Requested, objects: Descriptor[], ignoresQuery = false): Descriptor | undefined {
    // The last numbers in the name rule out most objects quickly.
    const numbers = [".2#", ".3#"].filter((field) => !this.#pair?.fields.has(field));
    const named = objects.filter(
      (object) =>
        numbers.every(
          (at) => this.urls.field(object.uri, at) === this.urls.field(request.url, at),
        ) &&
        hasRange(object, request.range) &&
        this.#unexplained(request, object).every(({ field }) => ignoresQuery && isQuery(field)),
    );
    const isUnique = named[0]?.key.sequence === lastOf(named)?.key.sequence;
    return isUnique ? named[0] : named.find((object) => isSameDate(request, object));
  }

  /** Places a request without an object before or after the newest segment or part. */
  #place(request: Requested, objects: Descriptor[]): Match {
    for (const kind of ["segment", "part"]) {
      const object = findLast(objects, ({ key }) => key.kind === kind);
      if (!object) continue;
      const order = this.#order(request, object, this.#changes(object, objects));
      if (order < 0) return { verdict: "past" };
      const isPlain = !request.hasCredentials && !this.#pair?.fields.size;
      if (order > 0 && !object.isUnread && (isPlain || this.#isProven(request, object)))
        return { verdict: "wait", object };
    }
    return { verdict: "cdn" };
  }

  /** Compares a request with the newest object. 0 means that nothing shows their order. */
  #order(request: Requested, newest: Descriptor, changes: Difference[]): number {
    // Timestamps, hashes and signatures are new in each name, and say nothing about the order.
    const erratic = changes.filter((change) => !areNumbers(change)).map(wholeField);
    const isErratic = (difference: Difference): boolean => erratic.includes(wholeField(difference));
    const all = this.#unexplained(request, newest);
    const rest = all.filter((difference) => !isErratic(difference));
    const [first] = rest;
    const byName = first
      ? Number(first.own) - Number(first.other)
      : (request.range?.offset ?? 0) - (newest.byteRange?.offset ?? 0);
    if (rest.every(areNumbers) && byName !== 0) return byName;
    // Names without numbers are ordered by their dates, or else players request them in turn.
    const byDate = later(request, newest);
    if (Number.isNaN(byDate)) return changes.every(isErratic) && !first && all.length > 0 ? 1 : 0;
    const isInSameFolder = rest.every(({ field }) => field.startsWith("."));
    return isInSameFolder && !isSameDate(request, newest) ? byDate : 0;
  }

  /**
   * Returns how the newest names differ from each other. There is nothing to learn from them unless the
   * player follows them.
   */
  #changes(
    { key: newest, uri, discontinuitySequence }: Descriptor,
    objects: Descriptor[],
  ): Difference[] {
    const isFollowed = [this.#last, this.#pair?.object.key].some(
      (key) =>
        key?.track === newest.track &&
        key.epoch === newest.epoch &&
        Number(newest.sequence - key.sequence) < FOLLOWED,
    );
    if (!isFollowed) return [];
    return objects
      .filter(({ key }) => key.kind === newest.kind)
      .slice(-EXAMPLES)
      .filter((example) => example.discontinuitySequence === discontinuitySequence)
      .flatMap((example) => this.urls.differences(example.uri, uri));
  }

  #isProven(request: Requested, object: Descriptor): boolean {
    const pair = this.#pairFor(request, object);
    if (!pair) return false;
    const isSampled = !(this.lacksRanges || pair.isRedirected || isInParts(object.key.track));
    return (
      this.#proofs >= this.#neededProofs ||
      (this.#isVouched && isSampled) ||
      !isPersonal(pair, request)
    );
  }

  #prove({ request, isRedirected }: Evidence, object: Descriptor): void {
    const before = this.#pairFor(request, object);
    const fields = new Map(before?.fields);
    for (const { field, own } of this.urls.differences(request.url, object.uri)) {
      const changes = field !== "host" && fields.has(field) && fields.get(field) !== own;
      fields.set(field, changes || isQuery(field) ? undefined : own);
    }
    if (this.#pair?.object.key.sequence !== object.key.sequence) this.#proofs += 1;
    // Another CDN may support ranges.
    if (this.#pair)
      this.lacksRanges &&=
        this.urls.field(request.url, "host") === this.urls.field(this.#pair.request.url, "host");
    const isProven = this.#proofs >= this.#neededProofs;
    this.#wasProven ||= isProven;
    if (isProven || !(fields.size || request.hasCredentials)) this.#doubt = undefined;
    this.#pair = { request, object, fields, isRedirected };
    this.vouch(this.#isUnmarked);
  }

  /** Handles a response that equals no object. Returns whether its object is signed. */
  #contradicts(evidence: Evidence, objects: Descriptor[]): boolean {
    const { request } = evidence;
    const object = this.#find(request, objects, true);
    if (this.isShifted && object?.length) this.#refuted = object.key;
    if (!object || !isCertain(request, object, objects, false)) return false;
    // Unread objects and segments in parts have no hashes.
    if (object.length === 0 || (object.byteRange && !request.range)) return true;
    const differences = this.urls.differences(request.url, object.uri);
    const isKnown = request.hasCredentials || differences.some(({ field }) => field !== "host");
    const isSuspect = isKnown && !this.#wasProven;
    this.#isVouched = false;
    if (this.#outdated.includes(evidence)) {
      // Equal bytes have followed, so this only asks for more of them.
      if (isSuspect) this.#doubt ??= { request, strikes: 1, pause: FIRST_PAUSE, age: Infinity };
      return true;
    }
    if (isSuspect) this.#raiseDoubt(request);
    this.#pair = undefined;
    this.#proofs = 0;
    return true;
  }

  #raiseDoubt(request: Requested): void {
    let { strikes, pause } = this.#doubt ?? { strikes: 1, pause: FIRST_PAUSE };
    if (this.#doubt && this.#proofs > 0) strikes += 1;
    else if (this.#doubt && !this.staysOut) pause = Math.min(pause * 2, LONGEST_PAUSE);
    this.#doubt = { request, strikes, pause, age: 0 };
  }
}

/** Returns the newest segments and parts of a track's current epoch. */
function current(track: readonly Descriptor[]): Descriptor[] {
  const epoch = lastOf(track)?.key.epoch;
  return track.slice(-SEARCHED).filter(({ key }) => key.kind !== "init" && key.epoch === epoch);
}

/** Whether the CDN can tell from a request who the viewer is. */
const isPersonal = ({ fields }: Pair, { hasCredentials }: Requested): boolean =>
  !!hasCredentials || [...fields.keys()].some((field) => field !== "host");

const isQuery = (field: string): boolean => field.startsWith("?");

const areNumbers = ({ own, other }: Difference): boolean => /^\d+ \d+$/.test(`${own} ${other}`);

/** Returns the same name for the text and the number of a word. */
const wholeField = ({ field }: Difference): string => field.replace(/^(\.\d+)#$/, "$1");

const isLaterSegment = (one: ObjectKey, other: ObjectKey): boolean =>
  one.sequence !== other.sequence && compareKeys(one, other) > 0;

/** A request for a whole file also means the first part of that file. */
function hasRange({ key, byteRange }: Descriptor, range: ByteRange | undefined): boolean {
  if (range) return byteRange?.offset === range.offset && byteRange.length === range.length;
  return !byteRange || (key.kind === "part" && key.part === 0 && byteRange.offset === 0);
}

/** Returns how much later the request is than a segment, in ms, or NaN without dates. */
const later = ({ dateMs = NaN }: Requested, { key, programDateTimeMs }: Descriptor): number =>
  key.kind === "segment" ? dateMs - (programDateTimeMs ?? NaN) : NaN;

const isSameDate = (request: Requested, object: Descriptor): boolean =>
  Math.abs(later(request, object)) <= Math.min(EQUAL_DATES_MS, object.durationMs / 2);

/**
 * Whether the name cannot mean a newer file. Packagers use names again, in a cycle or after a restart. The
 * player then requests the name of the oldest object, or one that it has passed.
 */
function isCertain(
  request: Requested,
  object: Descriptor,
  objects: Descriptor[],
  isPast: boolean,
): boolean {
  if (isSameDate(request, object)) return true;
  const isOldest = object.key.sequence === objects[0]?.key.sequence;
  if (isPast || isOldest || Math.abs(later(request, object)) > DRIFTED_DATES_MS) return false;
  const played = objects.filter(({ key }) => isPlayed(key));
  const names = new Set(played.map(({ uri, byteRange }) => `${uri} ${byteRange?.offset ?? 0}`));
  return names.size === played.length;
}
