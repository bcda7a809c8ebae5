// What a site's own code does: it starts Espalier and its players as the manual says, and asks for consent.
import { FetchPlayer } from "./fetch_player.mjs";
import { HlsPlayer } from "./hls_player.mjs";

const NODE = "https://node";
const CHANNEL = "demo";

export class Site {
  players = [];
  /** The adapter or the script, unless the page has neither. */
  #espalier;
  #hasJoined = false;
  /** The statistics of the sessions that have ended, and the last ones of the present session. */
  #sessions = [];
  #latest;

  constructor(page, { AnyPlayer, EspalierPlayer }, settings) {
    const { frontEnd, url, players, headers, sendsCredentials } = settings;
    const { emit } = page;
    const options = this.#options(page, settings);
    if (frontEnd === "adapter") this.#espalier = new EspalierPlayer(options);
    if (frontEnd === "script") this.#espalier = new AnyPlayer(options);
    const xhrSetup = (xhr) => headers.forEach((header) => xhr.setRequestHeader(...header));
    const config = sendsCredentials ? { xhrSetup } : {};
    const init = { headers, credentials: sendsCredentials ? "include" : "same-origin" };
    while (this.players.length < players) {
      const video = new window.HTMLVideoElement();
      const player =
        frontEnd === "script"
          ? new FetchPlayer(page, video, init)
          : new HlsPlayer(video, emit, this.#espalier?.config(config) ?? config);
      this.players.push(player);
      player.open(url);
    }
  }

  #options({ loop, note }, { hasAgreed, agreesAfterMs }) {
    let question;
    return {
      endpoints: [NODE],
      channel: CHANNEL,
      consent: hasAgreed ? "share" : "off",
      onAdmission: ({ isNeeded }) => {
        if (!isNeeded || agreesAfterMs === null) return;
        question ??= loop.setTimeout(() => this.#espalier.setConsent("share"), agreesAfterMs);
      },
      onJoined: () => {
        note("joined");
        this.#hasJoined = true;
      },
      onLeft: (reason) => {
        note(`left: ${reason}`);
        if (this.#latest) this.#sessions.push(this.#latest);
        this.#latest = undefined;
      },
      onSource: ({ stripe, source, state }) =>
        note(`stripe ${stripe} from ${source?.peer ?? source}: ${state}`),
      onLink: ({ peer, state }) => note(`link to ${peer}: ${state}`),
    };
  }

  statistics() {
    this.#latest = this.#espalier?.viewer.statistics();
    const all = this.#sessions.concat(this.#latest ?? []);
    const total = (of) => all.reduce((sum, session) => sum + of(session), 0);
    const reasons = ["planned", "urgent", "onlySource", "othersLate"];
    return {
      hasJoined: this.#hasJoined,
      bytesFromPeers: total(({ bytesFromPeers }) => bytesFromPeers),
      duplicateBytes: total(({ duplicateBytes }) => duplicateBytes),
      cdnBytesByReason: reasons.map((reason) => total((one) => one.scheduledCdnBytes[reason])),
      parents: (this.#latest?.sources ?? []).flatMap(({ source }) => source?.peer ?? []),
    };
  }
}
