// Reads a stream from native peers, as players do.
import { until } from "./processes.mjs";
import { sha256 } from "./stage.mjs";

/** The lines of a playlist that are addresses. */
const addresses = (text) => text.split("\n").filter((line) => line && !line.startsWith("#"));

/** Returns the numbers and hashes of the next `count` segments that a native peer serves. */
export async function segmentsOf(peer, count) {
  const seen = new Map();
  const read = async (uri) => (await fetch(uri)).text();
  await until("segments at the native peer", async () => {
    const entry = await read(peer.url);
    // A stream with one playlist has no master playlist.
    const media = entry.includes("#EXTINF") ? peer.url : new URL(addresses(entry)[0], peer.url);
    for (const line of addresses(media === peer.url ? entry : await read(media))) {
      // The peer names them `EPOCH-SEQUENCE`, with the same sequence numbers as the origin.
      const number = Number(/-(\d+)\.\w+$/.exec(line)[1]);
      if (seen.has(number)) continue;
      const answer = await fetch(new URL(line, media));
      if (!answer.ok) console.log(`   the native peer answers ${answer.status} for ${line}`);
      seen.set(number, sha256(Buffer.from(await answer.arrayBuffer())));
    }
    return seen.size >= count;
  });
  return seen;
}

/** Returns what a native peer says about itself. */
export const statsOf = async (peer) => (await fetch(new URL("/stats", peer.url))).json();
