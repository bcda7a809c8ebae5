/**
 * The session with a node over gRPC-Web: one stream from the node, and calls to it, one at a time.
 *
 * When a session ends, the next one is opened at another node, until the client is closed. The peer
 * stays in the trees meanwhile, unless this takes too long.
 */
import { lastOf } from "../compat/arrays.js";
import { throwIfAborted, timeout } from "../compat/signals.js";
import { RENEWED_AFTER } from "../constants/agent/session.js";
import type { Generation, HeldEdge, Role } from "../engine/types.js";
import {
  PeerService,
  type NodeMessage,
  type OpenSchema,
  type Welcome,
} from "../gen/espalier/v1/peer_pb.js";
import type { MessageInitShape } from "../media/protobuf.js";
import { Backoff } from "./backoff.js";
import type { Profile } from "./device.js";
import { CallError, Status, Unreachable, call, stream } from "./grpc_web.js";
import { reserve } from "./plain_http.js";
import { Tokens, type Token } from "./tokens.js";
import { heldToWire, profileToWire, type PeerMessage } from "./translate.js";

const RETRY = { first: 100, most: 5_000 };
const MAX_MESSAGES = 64;
/**
 * The most messages that may wait to be sent. If there are more, the session is opened again,
 * which reports everything.
 */
const MAX_WAITING = 1_024;
/**
 * A node that does not answer a call within this time counts as failed, even if its connections are
 * open. The session then moves to the next node.
 */
const ANSWER_MS = 5_000;
const WELCOME_MS = 8_000;
const SILENCE = "the node does not answer";
const AGENT = "espalier-client/0.7.0";

/** What a viewer receives. */
export interface Wanted {
  /** If there are none, the node chooses. */
  readonly tracks: readonly string[];
  /** Whether to receive segments in parts, where the channel has them. */
  readonly parts: boolean;
}

export interface SessionOptions {
  readonly endpoints: readonly string[];
  readonly token: Token | undefined;
  readonly peer: string;
  readonly channel: string;
  readonly role: Role;
  readonly uploadBps: number;
  readonly wanted: Wanted;
  readonly profile: Profile;
  /** Whether the viewer sends measurements apart from the session. */
  readonly measured?: boolean | undefined;
}

export interface SessionEvents {
  held(): { generation: Generation; edges: readonly HeldEdge[] };
  message(message: NodeMessage): void;
  /** Called with undefined when a session begins, else with the reason why there is none. */
  state(problem: string | undefined): void;
  /** Called if the cluster does not accept this viewer, and would not accept it soon either. */
  turnedAway(problem: string): void;
}

/** How long the stream stays open for a `Leave` that may need its connection, in ms. */
const LEAVE_MS = 1_000;

const ROLES = { contributor: 1, consumer: 2, relay: 3 };

/** The first and the longest time that a viewer from a gateway stays at a voting node, in ms. */
const STAY_MS = { first: 10_000, most: 600_000 };

export class Session {
  readonly tokens: Tokens;
  readonly #stop = new AbortController();
  #endpoints: readonly string[];
  /** The gateways to try before any other node. */
  #preferred: string[] = [];
  /** How long to stay at the next voting node, once the viewer has been at a gateway. */
  #stayMs: number | undefined;
  #stay: ReturnType<typeof setTimeout> | undefined;
  /** The last address at which a node has asked the viewer to leave, and when. */
  #drained = { endpoint: "", at: 0 };
  #wanted: Wanted;
  #profile: Profile;
  /** What was sent to the node when the session was opened. */
  #told: { wanted?: Wanted; profile?: Profile } = {};
  /** The node of this session, or of the next one. */
  endpoint: string;
  #ticket: Uint8Array = new Uint8Array();
  #attempt = 0;
  #wasWelcomed = false;
  #name: Uint8Array | undefined;
  #sequence = 1n;
  #waiting: PeerMessage[] = [];
  #sending = false;
  /** Ends the session, so that another one is opened. */
  #ending: AbortController | undefined;
  /** Why this side has ended the session. Older browsers do not pass the reason of an abort on. */
  #endedBy: CallError | undefined;
  #release = (): void => undefined;

  constructor(
    private readonly options: SessionOptions,
    private readonly events: SessionEvents,
  ) {
    this.tokens = new Tokens(options.token);
    this.#endpoints = options.endpoints;
    this.endpoint = options.endpoints[0] ?? "";
    this.#wanted = options.wanted;
    this.#profile = options.profile;
    void this.#run();
  }

  async #run(): Promise<void> {
    const backoff = new Backoff(RETRY.first, RETRY.most);
    while (!this.#stop.signal.aborted) {
      let end: unknown = new CallError("the node ended the session");
      let opened = Infinity;
      try {
        this.#release = reserve(this.endpoint);
        await this.#attach(() => {
          opened = Date.now();
          backoff.reset();
        });
      } catch (error) {
        end = this.#endedBy ?? error;
      } finally {
        clearTimeout(this.#stay);
        this.#release();
      }
      [this.#ending, this.#endedBy] = [undefined, undefined];
      this.#name = undefined;
      if (this.#isStopped()) return;
      const problem = problemOf(this.endpoint, end, this.#wasWelcomed);
      if (end instanceof CallError && end.status === Status.failedPrecondition) {
        this.events.turnedAway(problem);
        return;
      }
      const isRenewed = Date.now() - opened >= RENEWED_AFTER;
      if (!isRenewed) this.events.state(problem);
      const turn = this.#endpoints.indexOf(this.endpoint) + 1;
      this.endpoint = this.#preferred.pop() ?? this.#endpoints[turn % this.#endpoints.length] ?? "";
      await new Promise((resolve) => setTimeout(resolve, backoff.next()));
    }
  }

  #end(why: string): void {
    this.#ending?.abort((this.#endedBy ??= new CallError(why)));
  }

  #isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  /**
   * Returns whether to leave a node that asks for it. A browser reuses its connection, so behind a load
   * balancer it may reach the same gateway until that has ended.
   */
  #leaves(): boolean {
    const { endpoint } = this;
    const [drained, preferred] = [this.#drained, this.#preferred];
    this.#drained = { endpoint, at: Date.now() };
    return (
      lastOf(preferred) !== endpoint ||
      drained.endpoint !== endpoint ||
      Date.now() > drained.at + 60_000
    );
  }

  async #attach(welcomed: () => void): Promise<void> {
    if (!this.endpoint) throw new CallError("the page names no node in `endpoints`");
    const ending = new AbortController();
    this.#ending = ending;
    const { signal } = ending;
    const token = await this.tokens.next();
    // The page may have closed the viewer meanwhile.
    throwIfAborted(signal);
    const silent = setTimeout(() => {
      if (this.#ending === ending) this.#end(SILENCE);
    }, WELCOME_MS);
    signal.addEventListener("abort", () => {
      clearTimeout(silent);
    });
    const { attach } = PeerService;
    const request = { open: this.#open() };
    for await (const message of stream(this.endpoint, attach, request, { token, signal })) {
      if (this.#isStopped()) continue;
      if (message.kind.case === "welcome") {
        clearTimeout(silent);
        this.#welcomed(message.kind.value);
        welcomed();
      } else if (message.kind.case === "notice" && message.kind.value.kind.case === "drain") {
        if (this.#leaves()) return;
      }
      this.events.message(message);
      void this.#flush();
    }
  }

  #open(): MessageInitShape<typeof OpenSchema> {
    this.#attempt = Math.max(this.#attempt + 1, Date.now());
    const { peer, channel, role, uploadBps, measured = false } = this.options;
    const held = this.events.held();
    this.#told = { wanted: this.#wanted, profile: this.#profile };
    const { tracks, parts } = this.#wanted;
    return {
      peer,
      channel,
      role: ROLES[role],
      uploadBps: BigInt(Math.max(0, Math.floor(uploadBps))),
      ticket: this.#ticket,
      tracks: [...tracks],
      parts,
      measured,
      held: heldToWire(held.edges),
      // A peer without a generation is new, and all of its bytes are counted. For a returning peer,
      // the node counts from the first report on.
      ...(held.generation.incarnation && { generation: held.generation }),
      minVersion: 1,
      maxVersion: 1,
      agent: AGENT,
      attempt: BigInt(this.#attempt),
      profile: profileToWire(this.#profile),
    };
  }

  #welcomed(welcome: Welcome): void {
    this.#wasWelcomed = true;
    this.#ticket = welcome.ticket;
    this.#name = welcome.session;
    this.#sequence = 1n;
    this.#waiting = [];
    const known = [...new Set([...this.options.endpoints, this.endpoint])];
    const others = welcome.endpoints.filter((uri) => !known.includes(uri));
    // Viewers try the others in different orders, so that those of a lost node spread over them.
    const places = new Map(others.map((uri) => [uri, Math.random()]));
    others.sort((a, b) => (places.get(a) ?? 0) - (places.get(b) ?? 0));
    this.#endpoints = [...known, ...others];
    const gateways = welcome.gatewayEndpoints;
    const first = Math.floor(Math.random() * gateways.length);
    this.#preferred = [first, first + 1].flatMap((at) => gateways[at % gateways.length] ?? []);
    if (this.#told.wanted !== this.#wanted) this.want(this.#wanted);
    if (this.#told.profile !== this.#profile) this.describe(this.#profile);
    this.#planReturn(welcome);
    this.events.state(undefined);
  }

  /** Lets a viewer that has had to leave the gateways look for one again, ever more rarely. */
  #planReturn({ isGateway }: Welcome): void {
    if (isGateway) this.#stayMs = STAY_MS.first;
    if (isGateway || this.#stayMs === undefined) return;
    if (this.#preferred.length === 0) this.#preferred = this.options.endpoints.slice(0, 1);
    const leave = (): void => {
      this.#end("the viewer returns to a gateway");
    };
    this.#stay = setTimeout(leave, this.#stayMs * (1 + Math.random() / 2));
    this.#stayMs = Math.min(this.#stayMs * 2, STAY_MS.most);
  }

  /** Replaces the session with a new one. */
  renew(): void {
    this.#end("the device was asleep");
  }

  /** Sends the peer's changed profile. */
  describe(profile: Profile): void {
    this.#profile = profile;
    this.say({ case: "profile", value: profileToWire(profile) });
  }

  /** Sets what to receive, in this session and in later ones. */
  want(wanted: Wanted): void {
    this.#wanted = wanted;
    const { tracks, parts } = wanted;
    this.say({ case: "wantTracks", value: { tracks: [...tracks], parts } });
  }

  say(kind: PeerMessage["kind"]): void {
    if (this.#name === undefined) return;
    this.#waiting.push({ kind });
    if (this.#waiting.length > MAX_WAITING) this.#end(SILENCE);
    else void this.#flush();
  }

  async #flush(): Promise<void> {
    if (this.#sending) return;
    this.#sending = true;
    let answered = performance.now();
    try {
      while (this.#waiting.length > 0 && this.#name) {
        await this.#send(this.#name);
        answered = performance.now();
      }
    } catch (error) {
      const status = error instanceof CallError ? error.status : undefined;
      // If the node does not know the session or does not answer, open the session again. After any
      // other error, send again later.
      const isSilent = performance.now() - answered >= ANSWER_MS;
      const isLost = status === Status.notFound || status === Status.outOfRange;
      if (isLost || isSilent) this.#end(isLost ? "the node does not know the session" : SILENCE);
      else setTimeout(() => void this.#flush(), RETRY.most / 10);
    } finally {
      this.#sending = false;
    }
  }

  async #send(session: Uint8Array): Promise<void> {
    const [messages, sequence] = [this.#waiting.slice(0, MAX_MESSAGES), this.#sequence];
    const { nextSequence } = await call(
      this.endpoint,
      PeerService.send,
      { session, sequence, messages },
      { signal: timeout(ANSWER_MS, this.#stop.signal) },
    );
    if (this.#name !== session) return;
    this.#waiting.splice(0, Number(nextSequence - sequence));
    this.#sequence = nextSequence;
  }

  /** Sends a `Leave` and ends the session. `keepalive` lets the call outlive the page. */
  close(): void {
    const session = this.#name;
    this.#name = undefined;
    const hangUp = (): void => this.#ending?.abort();
    if (session) {
      const leave: PeerMessage = { kind: { case: "leave", value: {} } };
      const messages = [...this.#waiting.slice(0, MAX_MESSAGES - 1), leave];
      const request = { session, sequence: this.#sequence, messages };
      // If the stream ended first, the node would keep the viewer's place for its return.
      call(this.endpoint, PeerService.send, request, { keepalive: true }).then(hangUp, hangUp);
      setTimeout(hangUp, LEAVE_MS);
    } else hangUp();
    this.#stop.abort();
    this.#release();
  }
}

/** Describes why a call to a node has ended. */
export function problemOf(endpoint: string, end: unknown, wasWelcomed: boolean): string {
  const problem = end instanceof Error ? end.message : String(end);
  const reason = usualReason(endpoint, end, wasWelcomed);
  return reason === undefined ? problem : `${problem}: ${reason}`;
}

/** Returns the usual reason for the end of a session, if the browser does not tell it. */
function usualReason(endpoint: string, end: unknown, wasWelcomed: boolean): string | undefined {
  const page = globalThis.location as Location | undefined;
  if (end instanceof CallError && end.message === SILENCE && endpoint.startsWith("http:"))
    return "over plain HTTP, a browser opens six connections to a node, and other tabs may use them";
  // A proxy may serve a node below a path, so that is no mistake by itself.
  const [, root, path] = /^(\w+:\/\/[^/]+)\/*(.*)/.exec(endpoint) ?? [];
  if (!wasWelcomed && path && !(end instanceof CallError && end.status === Status.unauthenticated))
    return `a node's URL has no path, unless a proxy removes it; try ${root}`;
  if (wasWelcomed || !(end instanceof Unreachable)) return undefined;
  if (page?.protocol === "https:" && endpoint.startsWith("http:"))
    return "a page that is served over HTTPS needs a node with HTTPS";
  // In a frame with a sandbox, only the window knows that its origin is `null`.
  const origin = (globalThis as { origin?: string }).origin ?? page?.origin ?? "the page's origin";
  const sandboxed = origin === "null" ? " (the page is a file, or in a frame with a sandbox)" : "";
  return (
    `does it run, does its \`web.origins\` contain ${origin}${sandboxed}, ` +
    "and does the page's `connect-src` allow it?"
  );
}
