// The part of a viewer that is the same for every system. It observes the <video> element
// and what hls.js receives.
//
// A system's page.js exports `createPlayer(options)`, which returns `{ hls, statistics() }`: the
// hls.js instance that plays, and the totals `fromPeers` and `toPeers` in bytes. The statistics may
// have other fields, which are recorded too.
import { look as lookAtConnections } from "./connections.js";
import { createPlayer } from "system-page";
import { Trace } from "./trace.js";

const TICK_MS = 100;
/** A picture that stands still for this long counts as a stall. */
const STALL_MS = 300;

const video = document.querySelector("video");
const sight = {
  firstFrame: undefined,
  playedSeconds: 0,
  stalls: 0,
  stalledSeconds: 0,
  jumps: 0,
  fragments: [],
  fragmentBytes: 0,
  errors: [],
  latencies: [],
  // The rendition that is shown, as its place in the list of hls.js; since when; and how long each
  // one was shown.
  rendition: undefined,
  changes: [],
  secondsOf: {},
};
let player;
let trace;
let before = { at: 0, position: 0 };
let standsSince;

function tick() {
  const [at, position] = [performance.now(), video.currentTime];
  const [elapsed, moved] = [(at - before.at) / 1000, position - before.position];
  before = { at, position };
  if (sight.firstFrame === undefined) return;
  if (moved === 0) {
    standsSince ??= at - elapsed * 1000;
    const stands = (at - standsSince) / 1000;
    if (stands * 1000 < STALL_MS) return;
    const isNew = (stands - elapsed) * 1000 < STALL_MS;
    if (isNew) {
      sight.stalls += 1;
      trace.stalled();
    }
    sight.stalledSeconds += isNew ? stands : elapsed;
    return;
  }
  standsSince = undefined;
  // Timers may be late. If the position has moved further than that, the player has skipped.
  if (moved > 0 && moved < elapsed + 0.75) notePlayed(moved);
  else sight.jumps += 1;
}

function notePlayed(seconds) {
  sight.playedSeconds += seconds;
  sight.secondsOf[sight.rendition] = (sight.secondsOf[sight.rendition] ?? 0) + seconds;
}

function noteRendition(level, at) {
  if (level === sight.rendition) return;
  sight.rendition = level;
  sight.changes.push({ at, level });
}

/** Records how far the picture is behind the encoder's clock, which is that of this machine. */
function noteLatency() {
  const shown = player.hls.playingDate;
  if (shown && sight.firstFrame !== undefined)
    sight.latencies.push((Date.now() - shown.getTime()) / 1000);
}

/** Records the hash of a fragment, to compare it with the origin's. */
async function noteFragment(uri, payload) {
  const hash = [...new Uint8Array(await crypto.subtle.digest("SHA-256", payload))];
  sight.fragments.push({ uri, hash: hash.map((b) => b.toString(16).padStart(2, "0")).join("") });
}

window.watch = async (options) => {
  const start = performance.now();
  before = { at: start, position: 0 };
  video.requestVideoFrameCallback(() => {
    before = { at: performance.now(), position: video.currentTime };
    sight.firstFrame = before.at - start;
  });
  setInterval(tick, TICK_MS);
  trace = new Trace(start, video);
  player = await createPlayer({ ...options, note: (text) => trace.note(text) });
  const { hls } = player;
  trace.follow(hls);
  hls.on("hlsFragLoaded", (_, { frag, part, payload }) => {
    sight.fragmentBytes += payload.byteLength;
    void noteFragment((part ?? frag).url, payload);
  });
  hls.on("hlsFragChanged", (_, { frag }) =>
    noteRendition(frag.level, (performance.now() - start) / 1000),
  );
  hls.on("hlsError", (_, { details, fatal }) => {
    sight.errors.push(`${fatal ? "fatal " : ""}${details}`);
  });
  setInterval(noteLatency, 1000);
  hls.loadSource(options.playlist);
  hls.attachMedia(video);
};

window.look = async () => ({
  ...sight,
  explanations: trace?.stalls ?? [],
  connections: await lookAtConnections(),
  system: player?.statistics() ?? {},
});
