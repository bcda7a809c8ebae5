// Counts the traffic that WebRTC itself reports, for any system. It must be loaded
// before the system's own code.
const Native = window.RTCPeerConnection;
const connections = [];

window.RTCPeerConnection = class extends Native {
  constructor(...options) {
    super(...options);
    const made = performance.now();
    const entry = { connection: this, made, opened: undefined, counts: {}, isOpen: false };
    connections.push(entry);
    this.addEventListener("connectionstatechange", () => {
      entry.isOpen = this.connectionState === "connected";
      if (entry.isOpen) entry.opened ??= performance.now();
    });
  }

  close() {
    const entry = connections.find(({ connection }) => connection === this);
    // Read the counters before the connection closes.
    if (entry) void count(entry).finally(() => super.close());
    if (entry) entry.isOpen = false;
  }
};

async function count(entry) {
  const counts = { payloadIn: 0, payloadOut: 0, wireIn: 0, wireOut: 0 };
  for (const report of (await entry.connection.getStats()).values()) {
    if (report.type === "data-channel") {
      counts.payloadIn += report.bytesReceived;
      counts.payloadOut += report.bytesSent;
    } else if (report.type === "transport") {
      counts.wireIn += report.bytesReceived;
      counts.wireOut += report.bytesSent;
    }
  }
  entry.counts = counts;
}

/**
 * Returns the bytes of all connections since the page was opened; how many were made, have opened
 * and are open; and when the first one opened.
 */
export async function look() {
  await Promise.all(
    connections
      .filter(({ connection }) => connection.connectionState !== "closed")
      .map((entry) => count(entry).catch(() => undefined)),
  );
  const sum = (key) => connections.reduce((total, { counts }) => total + (counts[key] ?? 0), 0);
  const opened = connections.map((entry) => entry.opened).filter((at) => at !== undefined);
  return {
    payloadIn: sum("payloadIn"),
    payloadOut: sum("payloadOut"),
    wireIn: sum("wireIn"),
    wireOut: sum("wireOut"),
    made: connections.length,
    opened: opened.length,
    open: connections.filter(({ isOpen }) => isOpen).length,
    firstOpened: opened.length > 0 ? Math.min(...opened) : undefined,
  };
}
