/** The state of a link to a neighbour: its phase, its limits, and data being sent or received. */
import { BEHIND } from "../constants/core/backlog.js";
import {
  CONTROL_RATE,
  SLOW_AFTER,
  STATEMENT_RATE,
  UNEXPECTED_RATE,
} from "../constants/core/link.js";
import { PING_AFTER } from "../constants/core/liveness.js";
import { LINE_MEMORY } from "../constants/core/timing.js";
import { sameKey, type ObjectKey } from "../media/object.js";
import { Downstream, type Next } from "./downstream.js";
import type { StatementPart } from "./frame.js";
import { Liveness, type Health } from "./liveness.js";
import { Pace } from "./pace.js";
import { TokenBucket } from "./pacer.js";
import type { LinkSide } from "./types.js";
import { Windowed } from "./windowed.js";

export type Phase = "opening" | "up" | { readonly until: number };

/** A chunk that is being sent, in one or more fragments. */
export interface Sending {
  readonly next: Next;
  readonly object: ObjectKey;
  readonly chunk: number;
  readonly stripe: number;
  readonly bytes: Uint8Array;
  offset: number;
}

interface Assembly {
  readonly object: ObjectKey;
  readonly chunk: number;
  readonly bytes: Uint8Array;
  filled: number;
}

export class Link {
  phase: Phase = "opening";
  attempts = 0;
  closingAt: number | undefined;
  since = 0;
  greeted = false;
  pace = new Pace();
  liveness = new Liveness(0);
  /** The shortest ways to the neighbour, with which the uplink's queue is measured. */
  shortest = new Windowed(LINE_MEMORY, Math.min);
  downstream = new Downstream();
  sending: Sending | undefined;
  inFlight = 0;
  /** Whether this peer has asked for further connections. */
  #hasAddedConnections = false;
  /** For how much longer the link has been behind than not, as of its last acknowledgement. */
  #behind = { ms: 0, at: 0 };
  outbox: Uint8Array<ArrayBuffer>[] = [];
  statementAllowance = new TokenBucket(0, 0, 0);
  controlAllowance = new TokenBucket(0, 0, 0);
  unexpectedAllowance = new TokenBucket(0, 0, 0);
  assembly: Assembly | undefined;
  #statement: { total: number; bytes: Uint8Array; filled: number } | undefined;

  constructor(
    readonly side: LinkSide,
    now: number,
  ) {
    this.reset("opening", now);
  }

  /** Discards the state of the previous connection. */
  reset(phase: Phase, now: number): void {
    const bucket = ([rate, burst]: readonly [number, number]) =>
      new TokenBucket(rate * 8, burst, now);
    this.phase = phase;
    this.since = now;
    this.greeted = false;
    this.pace = new Pace();
    this.liveness = new Liveness(now);
    this.shortest = new Windowed(LINE_MEMORY, Math.min);
    this.downstream = new Downstream();
    this.sending = undefined;
    this.assembly = undefined;
    this.#statement = undefined;
    this.inFlight = 0;
    this.#hasAddedConnections = false;
    this.#behind = { ms: 0, at: now };
    this.outbox = [];
    this.statementAllowance = bucket(STATEMENT_RATE);
    this.controlAllowance = bucket(CONTROL_RATE);
    this.unexpectedAllowance = bucket(UNEXPECTED_RATE);
  }

  get isReady(): boolean {
    return this.phase === "up" && this.greeted;
  }

  health(now: number): Health {
    return this.liveness.health(now);
  }

  /** Records how many bytes still wait. Returns whether to add connections now. */
  onBuffered(bytes: number, mayHelp: boolean, now: number): boolean {
    const passed = Math.min(now - this.#behind.at, PING_AFTER);
    const ms = Math.max(0, this.#behind.ms + (this.inFlight > BEHIND ? passed : -passed / 4));
    [this.inFlight, this.#behind] = [bytes, { ms, at: now }];
    const adds = mayHelp && ms > SLOW_AFTER && !this.#hasAddedConnections;
    this.#hasAddedConnections ||= adds;
    return adds;
  }

  takes(track: number, stripe: number, stripes: number): boolean {
    return this.downstream.subscriptions.some(
      (s) => s.track === track && s.stripe === stripe && s.stripes === stripes,
    );
  }

  cancel(object: ObjectKey, first: number, count: number): void {
    this.downstream.cancel(object, first, count);
    const sending = this.sending;
    if (!sending || !sameKey(sending.object, object)) return;
    const place = sending.chunk - first;
    if (place >= 0 && (count === 0 || place < count)) this.sending = undefined;
  }

  /**
   * Adds a part of a statement. Returns the statement when it is complete, or "mixed" if the part
   * does not follow the one before.
   */
  assembleStatement(part: StatementPart): Uint8Array | "mixed" | undefined {
    if (part.offset === 0 && part.bytes.length === part.total) {
      this.#statement = undefined;
      return part.bytes;
    }
    if (part.offset === 0)
      this.#statement = { total: part.total, bytes: new Uint8Array(part.total), filled: 0 };
    const statement = this.#statement;
    if (statement?.total !== part.total || statement.filled !== part.offset) return "mixed";
    statement.bytes.set(part.bytes, statement.filled);
    statement.filled += part.bytes.length;
    if (statement.filled < statement.total) return undefined;
    this.#statement = undefined;
    return statement.bytes;
  }

  /** Adds a fragment of a chunk. Returns the chunk when it is complete. */
  assembleChunk(
    object: ObjectKey,
    chunk: number,
    offset: number,
    length: number,
    bytes: Uint8Array,
  ): Uint8Array | undefined {
    if (offset === 0 && bytes.length === length) {
      this.assembly = undefined;
      return bytes;
    }
    if (offset === 0) this.assembly = { object, chunk, bytes: new Uint8Array(length), filled: 0 };
    const assembly = this.assembly;
    const follows =
      assembly &&
      sameKey(assembly.object, object) &&
      assembly.chunk === chunk &&
      assembly.filled === offset &&
      offset + bytes.length <= length;
    if (!follows) {
      this.assembly = undefined;
      return undefined;
    }
    assembly.bytes.set(bytes, offset);
    assembly.filled += bytes.length;
    if (assembly.filled < length) return undefined;
    this.assembly = undefined;
    return assembly.bytes;
  }
}
