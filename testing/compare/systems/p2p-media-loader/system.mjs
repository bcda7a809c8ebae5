// p2p-media-loader with a WebTorrent tracker.
import { fileURLToPath } from "node:url";
import { Program, freePorts } from "../../../../testing/browser/processes.mjs";
import { Relay } from "../../lib/relay.mjs";

const TRACKER = fileURLToPath(new URL("tracker.mjs", import.meta.url));

/**
 * While the player's buffer is below `urgentBufferThreshold`, p2p-media-loader loads from the CDN.
 * By default, it derives the threshold from the playlist's window, and not from where the player is:
 * 13 s here. A player that is nearer to live never buffers that much, and shares nothing. So each
 * variant that moves the player also sets the threshold.
 */
export const variants = {
  /**
   * The latency of plain hls.js, with the settings that did best in the scene `visits`. A lower
   * threshold saves a little more, but triples the stalled time.
   */
  tuned: {
    hls: { liveSyncDurationCount: 3 },
    core: {
      urgentBufferThreshold: 1,
      simultaneousP2PDownloads: 1,
      p2pNotReceivingBytesTimeoutMs: 1_000,
    },
  },
  /** The same latency, with a threshold of one segment and the defaults otherwise. */
  near: { hls: { liveSyncDurationCount: 3 }, core: { urgentBufferThreshold: 2 } },
  /** The latency of PeerTube's player for live streams. */
  live: { hls: { liveSyncDurationCount: 5 }, core: { urgentBufferThreshold: 2 } },
  /** The default settings, which play a whole playlist behind live. */
  shipped: { hls: {}, core: {} },
};

export async function start({ origin }, variant) {
  const [port] = await freePorts(1);
  let tracker;
  const startTracker = async () => {
    tracker = new Program(process.execPath, [TRACKER, String(port)]);
    await tracker.announced("TRACKER");
  };
  await startTracker();
  const relay = new Relay();
  await relay.start(origin.host, port);
  return {
    options: { ...variants[variant], tracker: `ws://${origin.host}:${relay.port}/announce` },
    control: {
      kill: () => tracker.kill(),
      restart: startTracker,
      counts: () => relay.counts,
    },
    processes: { control: tracker.child.pid },
    async end() {
      await tracker.kill();
      relay.end();
    },
  };
}
