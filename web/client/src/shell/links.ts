/**
 * Links to neighbours. Each has one connection, or up to four if the engine asks for more.
 *
 * The engine decides when to connect, and this module forwards signals and messages. It only
 * tells attempts to connect apart: offers carry a number, and answers and candidates with
 * another number are dropped.
 */
import { MAX_WAITING, SIGNAL_LIFETIME } from "../constants/agent/links.js";
import { MAX_CONNECTIONS } from "../constants/core/bundle.js";
import type { Event, LinkSide } from "../engine/types.js";
import type * as v1 from "../gen/espalier/v1/peer_pb.js";
import type { MessageInitShape } from "../media/protobuf.js";
import { Backlog, unread, type Reading } from "./backlog.js";
import { Bundle } from "./bundle.js";
import { Connection } from "./connection.js";

/** The places of a link's connections after the first one. */
const furtherPlaces = [...Array(MAX_CONNECTIONS).keys()].slice(1);

interface Slot {
  readonly peer: string;
  readonly side: LinkSide;
  readonly connections: (Connection | undefined)[];
  readonly bundle: Bundle;
  readonly queue: Uint8Array<ArrayBuffer>[];
  readonly reading: Reading;
}

export class Links {
  readonly #slots = new Map<string, Slot>();
  #waiting: { readonly until: number; readonly signal: v1.Signal }[] = [];
  iceServers: RTCIceServer[] = [];
  readonly backlog = new Backlog();
  openedCount = 0;
  /** Failed attempts to connect, of either side. */
  failedCount = 0;

  constructor(
    private readonly self: string,
    private readonly tell: (event: Event) => void,
    private readonly say: (signal: MessageInitShape<typeof v1.SignalSchema>) => void,
  ) {}

  connect(peer: string, side: LinkSide): void {
    this.disconnect(peer);
    const slot: Slot = {
      peer,
      side,
      connections: [],
      bundle: new Bundle(),
      queue: [],
      reading: unread(),
    };
    this.#slots.set(peer, slot);
    if (side === "offer") this.#open(slot, 0, randomAttempt());
    const mine = this.#waiting.filter(({ signal }) => signal.peer === peer);
    this.#waiting = this.#waiting.filter(({ signal }) => signal.peer !== peer);
    for (const { signal } of mine) this.signal(signal);
  }

  /** Offers the further connections that an open link lacks. */
  addConnections(peer: string): void {
    const slot = this.#slots.get(peer);
    const first = slot?.connections[0];
    if (!slot || !first?.isOpen) return;
    for (const place of furtherPlaces)
      if (!slot.connections[place])
        this.#open(slot, place, further(first, place, this.self < peer));
  }

  disconnect(peer: string): void {
    const slot = this.#slots.get(peer);
    if (!slot) return;
    this.#slots.delete(peer);
    this.backlog.remove(slot.reading, performance.now());
    for (const connection of slot.connections) connection?.close();
  }

  close(): void {
    for (const peer of [...this.#slots.keys()]) this.disconnect(peer);
  }

  #open(slot: Slot, place: number, attempt: bigint, offer?: string): void {
    const { peer, connections } = slot;
    connections[place]?.close();
    connections[place] = new Connection(attempt, this.iceServers, offer, {
      signal: (kind, value): void => {
        this.say({ peer, attempt, kind: { case: kind, value } });
      },
      opened: (): void => {
        if (place > 0) return;
        this.openedCount += 1;
        this.tell({ type: "link_up", peer });
      },
      message: (message): void => {
        const frames = slot.bundle.receive(message);
        if (!frames) this.#ended(slot, place, "lost", "a frame is missing");
        for (const bytes of frames ?? [])
          if (this.#slots.get(peer) === slot) this.tell({ type: "frame", peer, bytes });
      },
      ping: (bytes): void => {
        this.tell({ type: "ping", peer, bytes });
      },
      drained: (): void => {
        this.#measure(slot, 0);
        this.#flush(slot);
        this.tell({ type: "buffered", peer, bytes: buffered(slot) });
      },
      ended: (reason, why): void => {
        this.#ended(slot, place, reason, why);
      },
    });
  }

  #ended(
    { peer, side, connections }: Slot,
    place: number,
    reason: "closed" | "lost",
    why: string,
  ): void {
    const wasOpen = connections[place]?.isOpen;
    if (!wasOpen && place === 0) this.failedCount += 1;
    if (!wasOpen && (side === "await" || place > 0)) {
      // The other side will send a new offer, or the link works without this connection.
      connections[place]?.close();
      connections[place] = undefined;
      return;
    }
    this.disconnect(peer);
    this.tell(
      wasOpen ? { type: "link_down", peer, reason } : { type: "link_failed", peer, reason: why },
    );
  }

  /** Handles a neighbour's signal, which the orchestrator has forwarded. */
  signal(signal: v1.Signal): void {
    const now = performance.now();
    this.#waiting = this.#waiting.filter(({ until }) => until > now);
    const { peer, attempt, kind } = signal;
    const slot = this.#slots.get(peer);
    if (!slot) {
      if (this.#waiting.length < MAX_WAITING)
        this.#waiting.push({ until: now + SIGNAL_LIFETIME, signal });
      return;
    }
    const place = slot.connections.findIndex((one) => one?.attempt === attempt);
    const connection = slot.connections[place];
    if (!connection) {
      if (kind.case === "offerSdp") this.#offered(slot, signal, kind.value);
    } else if (kind.case === "answerSdp") {
      connection.onAnswer(kind.value);
    } else if (kind.case === "candidate" && kind.value) {
      connection.onCandidate(kind.value);
    } else if (kind.case === "refused" && slot.side === "offer" && !connection.isOpen) {
      this.#ended(slot, place, "lost", `refused: ${kind.value}`);
    }
  }

  /** If both sides offer the same connection, the offer of the peer with the lower id wins. */
  #offered(slot: Slot, signal: v1.Signal, sdp: string): void {
    const [[first], wins] = [slot.connections, slot.peer < this.self];
    if (!first?.isOpen) {
      if (wins || slot.side === "await") this.#open(slot, 0, signal.attempt, sdp);
      return;
    }
    const place = furtherPlaces.find((one) => further(first, one, wins) === signal.attempt);
    if (place === undefined) {
      // The other side has dropped this link. Keep its offer for the new link.
      this.#waiting.push({ until: performance.now() + SIGNAL_LIFETIME, signal });
      this.#ended(slot, 0, "closed", "the peer has opened a new link");
      return;
    }
    const own = slot.connections[place];
    if (!own || (wins && !own.isOpen)) this.#open(slot, place, signal.attempt, sdp);
  }

  frame(peer: string, bytes: Uint8Array<ArrayBuffer>): void {
    const slot = this.#slots.get(peer);
    if (!slot?.connections[0]?.isOpen) return;
    this.#measure(slot, 0);
    slot.queue.push(bytes);
    this.#flush(slot);
    this.#measure(slot, bytes.length);
  }

  #flush(slot: Slot): void {
    const { peer, queue, bundle } = slot;
    const open = slot.connections.flatMap((one) => (one?.isOpen ? one : []));
    for (let frame = queue[0]; frame; frame = queue[0]) {
      const inTurn = [...open.slice(bundle.sent % open.length), ...open];
      const [emptiest] = inTurn.sort((one, other) => one.buffered - other.buffered);
      if (!emptiest?.send("data", open.length > 1 ? bundle.numbered(frame) : frame)) return;
      bundle.sent += 1;
      queue.shift();
    }
    if (open.map((one) => one.willDrain(open.length)).includes(false))
      queueMicrotask(() => {
        if (this.#slots.get(peer) === slot)
          this.tell({ type: "buffered", peer, bytes: buffered(slot) });
      });
  }

  /** Records how many bytes wait on a link. `added` of them were added since the last time. */
  #measure(slot: Slot, added: number): void {
    this.backlog.read(slot.reading, buffered(slot), added, performance.now());
  }

  ping(peer: string, bytes: Uint8Array<ArrayBuffer>): void {
    this.#slots.get(peer)?.connections[0]?.send("ping", bytes);
  }
}

/** Chromium 87 refuses to fill a `BigUint64Array`. */
const randomAttempt = (): bigint =>
  new DataView(crypto.getRandomValues(new Uint8Array(8)).buffer).getBigUint64(0);

/** Returns the attempt with which a peer offers a further connection. */
const further = (first: Connection, place: number, hasLowerId: boolean): bigint =>
  BigInt.asUintN(64, first.attempt + BigInt(hasLowerId ? place : place + furtherPlaces.length));

const buffered = ({ connections, queue }: Slot): number =>
  connections.reduce((sum, one) => sum + (one?.buffered ?? 0), 0) +
  queue.reduce((sum, bytes) => sum + bytes.length, 0);
