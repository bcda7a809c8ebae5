// A stand-in for hls.js. The simulator's player decides what to load, and this shows the adapter the
// events, levels and loader calls that hls.js would.

/** hls.js's default for fragments. */
const loadPolicy = { maxTimeToFirstByteMs: 10_000, maxLoadTimeMs: 120_000 };

/** hls.js's own loader. */
class Loader {
  stats = { loaded: 0, total: 0, aborted: false, loading: { start: 0, first: 0, end: 0 } };
  #xhr = new window.XMLHttpRequest();

  constructor({ xhrSetup }) {
    this.xhrSetup = xhrSetup;
  }

  load(context, _, { onSuccess, onError }) {
    const { stats } = this;
    const xhr = this.#xhr;
    stats.loading.start = performance.now();
    xhr.open("GET", context.url);
    this.xhrSetup?.(xhr, context.url, context);
    xhr.onreadystatechange = () => (stats.loading.first = performance.now());
    xhr.onload = () => {
      const { status: code, response: data, responseURL: url } = xhr;
      stats.loading.end = performance.now();
      stats.loaded = stats.total = data.byteLength;
      if (code < 300) onSuccess({ url, data, code }, stats, context, xhr);
      else onError({ code, text: "" }, context, xhr, stats);
    };
    xhr.send();
  }

  abort() {
    this.#xhr.abort();
  }

  destroy() {
    this.abort();
  }
}

function levelsOf(master) {
  return [...master.matchAll(/^#EXT-X-STREAM-INF:(.*)\n(.*)/gm)].map(([, list, url]) => {
    const attrs = Object.fromEntries(list.split(",").map((pair) => pair.split("=")));
    const bitrate = Number(attrs.BANDWIDTH);
    return { url: [url], attrs, bitrate, averageBitrate: bitrate, height: 360 };
  });
}

export class HlsPlayer {
  static version = "1.7.5";
  static DefaultConfig = {};
  /** The adapter only passes the names of events back. */
  static Events = new Proxy({}, { get: (_, name) => name });

  audioTracks = [];
  autoLevelEnabled = true;
  bandwidthEstimate = 0;
  bufferingEnabled = true;
  currentLevel = -1;
  levels = [];
  loadingEnabled = true;
  subtitleTracks = [];
  #listeners = new Map();
  #capping = -1;
  /** The open request, and the fragment that was loaded last. */
  #loading;
  #loaded;
  #emit;

  constructor(video, emit, config) {
    this.config = { autoStartLoad: true, lowLatencyMode: true, loader: Loader, ...config };
    this.config.maxLiveSyncPlaybackRate = 1;
    this.media = video;
    this.#emit = emit;
    if (this.config.cmcdController) new this.config.cmcdController(this);
  }

  on(event, listener) {
    this.#listeners.getOrInsert(event, []).push(listener);
  }

  #trigger(event, data) {
    for (const listener of this.#listeners.get(event) ?? []) listener(event, data);
  }

  open(url) {
    this.url = url;
    this.#trigger("MANIFEST_LOADING", { url });
    this.#trigger("MEDIA_ATTACHED", { media: this.media });
  }

  takeMaster(text) {
    this.levels = levelsOf(text);
  }

  takePlaylist({ level, edge, lastSequence, targetDuration, isLive, hasParts }) {
    const details = {
      ...{ live: isLive, edge, endSN: lastSequence, targetduration: targetDuration },
      ...{ partList: hasParts ? [] : null, partHoldBack: hasParts ? 1.5 : 0, holdBack: 0 },
      ...{ fragments: [], fragmentStart: 0, age: 0 },
    };
    this.currentLevel = this.loadLevel = level;
    this.latestLevelDetails = this.levels[level].details = details;
    this.#trigger("LEVEL_LOADED", { details, level, levelInfo: this.levels[level] });
  }

  load(request, url, { level, sequence, start, duration, discontinuity, isPart }) {
    const { targetduration } = this.latestLevelDetails;
    const frag = {
      ...{ type: "main", level, sn: sequence, cc: discontinuity, baseurl: url },
      ...{ start: sequence * targetduration, duration: targetduration },
      programDateTime: sequence * targetduration * 1_000,
    };
    const part = isPart ? { start, duration } : null;
    const loader = new (this.config.fLoader ?? this.config.loader)(this.config);
    frag.stats = loader.stats;
    const end = (output, bytes) => {
      if (this.#loading?.request !== request) return;
      this.#loading = undefined;
      this.#emit({ type: "loaded", request, ...output }, bytes);
      loader.destroy();
    };
    const onSuccess = ({ data }, { loading }) => {
      end({ status: 200, tookMs: loading.end - loading.start }, new Uint8Array(data));
      this.#loaded = frag;
      this.#trigger("FRAG_LOADED", { frag, part });
    };
    const onError = ({ code }) => end({ status: code });
    const onAbort = () => end({ status: null });
    this.#loading = { request, loader, onAbort };
    loader.load({ url, frag, part }, { loadPolicy }, { onSuccess, onError, onAbort });
    this.#trigger("FRAG_LOADING", { frag, part });
  }

  abandon() {
    const { loader, onAbort } = this.#loading ?? {};
    loader?.abort();
    onAbort?.();
  }

  show(playback) {
    this.media.show(playback);
    if (this.#loaded) this.#trigger("FRAG_BUFFERED", { frag: this.#loaded });
    this.#loaded = undefined;
  }

  get latency() {
    return this.latestLevelDetails ? this.latestLevelDetails.edge - this.media.currentTime : 0;
  }

  get targetLatency() {
    return this.latestLevelDetails ? 3 * this.latestLevelDetails.targetduration : null;
  }

  get liveSyncPosition() {
    return null;
  }

  get minAutoLevel() {
    const bitrates = this.levels.map(({ bitrate }) => bitrate);
    return Math.max(0, bitrates.indexOf(Math.min(...bitrates)));
  }

  get autoLevelCapping() {
    return this.#capping;
  }

  set autoLevelCapping(level) {
    this.#capping = level;
    this.#steer();
  }

  stopLoad() {
    this.loadingEnabled = false;
    this.abandon();
    this.#steer();
  }

  startLoad() {
    this.loadingEnabled = true;
    this.#steer();
  }

  #steer() {
    this.#emit({ type: "steer", isHeld: !this.loadingEnabled, isLowered: this.#capping >= 0 });
  }
}
