// `RTCPeerConnection` with data channels. A description only names a page and one of its connections.
// The simulator has the handshake, the windows and the NATs.

const HOST = { type: "host", address: "device.local", port: 1 };
const mapped = (port) => ({ type: "srflx", foundation: "1", address: "192.0.2.1", port });

/** The candidates that each kind of NAT gives. Without UDP, gathering does not end. */
const CANDIDATES = {
  open: [HOST, null],
  portRestricted: [HOST, mapped(1), null],
  symmetric: [HOST, mapped(1), mapped(2), null],
  noUdp: [HOST],
};

class DataChannel {
  readyState = "connecting";
  bufferedAmount = 0;
  #threshold = 0;
  #connection;
  #isPing;
  #emit;

  constructor(connection, label, emit) {
    this.#connection = connection;
    this.#isPing = label === "ping";
    this.#emit = emit;
  }

  send(bytes) {
    if (this.readyState !== "open") throw new DOMException("not open", "InvalidStateError");
    this.bufferedAmount += bytes.length;
    this.#emit({ type: "send", connection: this.#connection, isPing: this.#isPing }, bytes.slice());
  }

  set bufferedAmountLowThreshold(threshold) {
    if (threshold === this.#threshold) return;
    this.#threshold = threshold;
    this.#emit({ type: "threshold", connection: this.#connection, threshold });
  }
}

/** Returns a page's class. */
const connectionClassOf = (page, webRtc, nat) =>
  class RTCPeerConnection {
    onicecandidateerror = null;
    #connection = ++webRtc.lastConnection;
    #channels = {};
    #isClosed = false;

    constructor() {
      webRtc.channels.set(this.#connection, this.#channels);
      page.emit({ type: "construct" });
    }

    createDataChannel(label) {
      if (label === "data") webRtc.linksBegun += 1;
      return (this.#channels[label] = new DataChannel(this.#connection, label, page.emit));
    }

    async createOffer() {
      await page.loop.work("negotiation");
      return { sdp: `${page.number} ${this.#connection}` };
    }

    createAnswer = this.createOffer;

    async setLocalDescription(description) {
      await page.loop.work("negotiation");
      this.localDescription = description;
      void this.#gather();
    }

    async #gather() {
      for (const candidate of CANDIDATES[nat]) {
        await page.loop.work("candidate");
        if (this.#isClosed) return;
        this.onicecandidate?.({ candidate: candidate && { ...candidate, candidate: "udp" } });
      }
    }

    async setRemoteDescription(description) {
      await page.loop.work("negotiation");
      this.remoteDescription = description;
      if (description.type === "answer" && !this.#isClosed)
        page.emit({ type: "connect", connection: this.#connection, answer: description.sdp });
    }

    addIceCandidate() {
      return page.loop.work("candidate");
    }

    close() {
      this.#isClosed = true;
      for (const channel of Object.values(this.#channels)) channel.readyState = "closed";
      if (webRtc.channels.delete(this.#connection))
        page.emit({ type: "close", connection: this.#connection });
    }
  };

export class WebRtc {
  /** How many connections to other viewers the page has begun. */
  linksBegun = 0;
  /** The channels of each open connection, by their labels. */
  channels = new Map();
  lastConnection = 0;

  constructor(page, nat) {
    this.RTCPeerConnection = connectionClassOf(page, this, nat);
  }

  /** Returns false if the page has closed the connection. */
  opened(connection) {
    const channels = this.channels.get(connection);
    for (const channel of Object.values(channels ?? {})) {
      channel.readyState = "open";
      channel.onopen?.();
    }
    return channels !== undefined;
  }

  receive({ connection, isPing }, bytes) {
    const channel = this.channels.get(connection)?.[isPing ? "ping" : "data"];
    channel?.onmessage?.({ data: bytes.buffer });
  }

  setBuffered(connection, bytes) {
    const channel = this.channels.get(connection)?.data;
    if (channel) channel.bufferedAmount = bytes;
  }

  drained(connection) {
    this.channels.get(connection)?.data.onbufferedamountlow?.();
  }

  closed(connection) {
    const channels = this.channels.get(connection);
    for (const channel of Object.values(channels ?? {})) channel.readyState = "closed";
    channels?.data.onclose?.();
  }
}
