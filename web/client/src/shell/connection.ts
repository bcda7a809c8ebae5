/** One RTCPeerConnection to a neighbour, with two negotiated channels as `proto/WIRE.md` specifies. */

const OPEN_TIMEOUT = 10_000;
/** How many candidates and early messages may wait. */
const MAX_WAITING = 256;
/** The owner is notified when no more than this many bytes wait on all connections of a link. */
const LOW_WATER = 32 << 10;

/** What a connection tells its owner. It tells nothing once it is closed. */
export interface Owner {
  readonly signal: (kind: "offerSdp" | "answerSdp" | "candidate", value: string) => void;
  readonly opened: () => void;
  readonly message: (bytes: Uint8Array) => void;
  readonly ping: (bytes: Uint8Array) => void;
  readonly drained: () => void;
  readonly ended: (reason: "closed" | "lost", why: string) => void;
}

export class Connection {
  isOpen = false;
  private data: RTCDataChannel | undefined;
  private ping: RTCDataChannel | undefined;
  #rtc: RTCPeerConnection | undefined;
  readonly #candidates: string[] = [];
  readonly #timer = setTimeout(() => {
    this.owner?.ended("lost", "it did not open in time");
  }, OPEN_TIMEOUT);

  /** Accepts an offer, or makes one. */
  constructor(
    readonly attempt: bigint,
    iceServers: RTCIceServer[],
    offer: string | undefined,
    private owner: Owner | undefined,
  ) {
    this.#guard(this.#negotiate(iceServers, offer));
  }

  /** Fails if the browser has no WebRTC or forbids it. */
  async #negotiate(iceServers: RTCIceServer[], offer: string | undefined): Promise<void> {
    const rtc = (this.#rtc = new RTCPeerConnection({ iceServers }));
    const offers = offer === undefined;
    this.#openChannels(rtc, offers);
    rtc.onconnectionstatechange = (): void => {
      if (rtc.connectionState === "failed")
        this.owner?.ended("lost", "no connection between the peers is possible");
    };
    rtc.onicecandidate = ({ candidate }): void =>
      this.owner?.signal("candidate", candidate ? JSON.stringify(candidate) : "");
    if (!offers) await this.#describe("offer", offer);
    await rtc.setLocalDescription(await (offers ? rtc.createOffer() : rtc.createAnswer()));
    this.owner?.signal(offers ? "offerSdp" : "answerSdp", rtc.localDescription?.sdp ?? "");
  }

  #openChannels(rtc: RTCPeerConnection, offers: boolean): void {
    const data = rtc.createDataChannel("data", { negotiated: true, id: 0, ordered: true });
    const ping = rtc.createDataChannel("ping", {
      negotiated: true,
      id: 1,
      ordered: false,
      maxRetransmits: 0,
    });
    [this.data, this.ping] = [data, ping];
    data.binaryType = ping.binaryType = "arraybuffer";

    // Browsers open the two channels in different orders, so the neighbour may send frames
    // before both are open here.
    const early: Uint8Array[] = [];
    let hasHeard = false;
    const proceed = (): void => {
      if (!this.isOpen && data.readyState === "open" && ping.readyState === "open") {
        // An empty message says that this side can receive. The side that accepted the offer sends
        // nothing else until it has received something (`proto/WIRE.md`, section 1).
        if (offers || !hasHeard) data.send(new Uint8Array());
        if (!offers && !hasHeard) return;
        this.isOpen = true;
        clearTimeout(this.#timer);
        this.owner?.opened();
      }
      if (this.isOpen) for (const bytes of early.splice(0)) this.owner?.message(bytes);
      else if (early.length > MAX_WAITING)
        this.owner?.ended("lost", "it sends data on a link that is not open");
    };
    data.onopen = ping.onopen = proceed;
    data.onmessage = (event: MessageEvent<ArrayBuffer>): void => {
      hasHeard = true;
      const bytes = new Uint8Array(event.data);
      if (bytes.length > 0) early.push(bytes);
      proceed();
    };
    ping.onmessage = (event: MessageEvent<ArrayBuffer>): void => {
      if (this.isOpen) this.owner?.ping(new Uint8Array(event.data));
    };
    data.onbufferedamountlow = (): void => this.owner?.drained();
    data.onclose = (): void => this.owner?.ended("closed", "its channel closed");
  }

  #guard(work: Promise<void>): void {
    work.catch((error: unknown) => {
      this.owner?.ended("lost", error instanceof Error ? error.message : "negotiation failed");
    });
  }

  async #describe(type: RTCSdpType, sdp: string): Promise<void> {
    await this.#rtc?.setRemoteDescription({ type, sdp });
    for (const candidate of this.#candidates.splice(0)) this.onCandidate(candidate);
  }

  onAnswer(sdp: string): void {
    this.#guard(this.#describe("answer", sdp));
  }

  onCandidate(text: string): void {
    if (!this.#rtc?.remoteDescription) {
      if (this.#candidates.length < MAX_WAITING) this.#candidates.push(text);
      return;
    }
    try {
      // A single invalid or unusable candidate does no harm.
      this.#rtc.addIceCandidate(JSON.parse(text) as RTCIceCandidateInit).catch(() => undefined);
    } catch {
      return;
    }
  }

  /** Returns whether the browser has taken a message. It refuses if its buffer is full. */
  send(channel: "data" | "ping", bytes: Uint8Array<ArrayBuffer>): boolean {
    try {
      if (this.isOpen) this[channel]?.send(bytes);
      return this.isOpen;
    } catch {
      return false;
    }
  }

  /** The bytes that wait to be sent. */
  get buffered(): number {
    return this.data?.bufferedAmount ?? 0;
  }

  /** Returns whether `drained` will be called, if the link has so many connections. */
  willDrain(connections: number): boolean {
    const low = Math.floor(LOW_WATER / connections);
    if (this.data) this.data.bufferedAmountLowThreshold = low;
    return this.buffered > low;
  }

  close(): void {
    this.owner = undefined;
    clearTimeout(this.#timer);
    this.#rtc?.close();
  }
}
