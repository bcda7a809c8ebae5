/** Plays the stream whenever it is on the air, with the viewer's consent and choice of player. */
import type { Consent, EspalierOptions } from "@espalier/client";
import { Question, lookUp, type Stream } from "@espalier/client/internal";
import Hls from "hls.js";
import { Kept } from "./kept.js";
import { Panel, get, write } from "./panel.js";
import type { Node } from "./place.js";
import { librariesFor, withAdapter, withScript, type Playback } from "./playback.js";
import { probe, type Probe } from "./probe.js";
import { Supervisor } from "./supervisor.js";

/** How often to look at the picture, and to probe a stream that does not play, in ms. */
const LOOK_MS = 250;
const PROBE_MS = 800;
/** How often to ask for a channel on demand while there is no session, in ms. */
const LOOK_UP_MS = 30_000;
const keptConsent = new Kept("localStorage", "espalier-consent");
const keptLibrary = new Kept("sessionStorage", "espalier-library");

export class Show {
  /** The planner's tree, if the viewer may know it. */
  nodes: readonly Node[] = [];
  private readonly video = get("video") as HTMLVideoElement;
  private readonly panel = new Panel(this.video);
  private readonly supervisor = new Supervisor();
  private playback: Playback | undefined;
  /** Undefined until the viewer has chosen. Its address is not disclosed before. */
  private consent = (["off", "receive", "share"] as const).find(
    (one) => one === keptConsent.read(),
  );
  private position = 0;
  private lookedUpAt = 0;

  constructor(
    private readonly stream: Stream,
    private readonly token: EspalierOptions["token"],
    isEmbedded: boolean,
  ) {
    for (const choice of document.querySelectorAll<HTMLInputElement>("[name=consent]")) {
      // The viewer may have chosen while the stream was looked up.
      if (choice.checked) this.choose(choice.value as Consent);
      choice.checked ||=
        choice.value === this.consent && !document.querySelector("[name=consent]:checked");
      choice.onchange = () => {
        this.choose(choice.value as Consent);
      };
    }
    get("consent").hidden = !Hls.isSupported();
    get("sound").onclick = () => (this.video.muted = false);
    this.panel.know({ consent: this.consent ?? "off", isNative: !Hls.isSupported() });
    const question = isEmbedded && Hls.isSupported() ? new Question({}, this.choose) : undefined;
    setInterval(() => {
      this.look(question);
    }, LOOK_MS);
  }

  private readonly choose = (consent: Consent | undefined): void => {
    if (consent) keptConsent.write(consent);
    this.consent = consent ?? "off";
    this.panel.know({ consent: this.consent, problem: undefined });
    this.playback?.player.setConsent(this.consent);
  };

  private look(question: Question | undefined): void {
    const { video, supervisor, consent } = this;
    const waitsForViewer =
      video.paused && !video.ended && !video.error && video.readyState >= video.HAVE_CURRENT_DATA;
    const advances =
      video.currentTime > this.position &&
      !video.seeking &&
      video.readyState > video.HAVE_CURRENT_DATA;
    if (waitsForViewer || advances) supervisor.moves(performance.now());
    this.position = video.currentTime;
    const { notice } = supervisor;
    write("notice", notice ?? "");
    get("sound").toggleAttribute("hidden", !video.muted || notice !== undefined);
    this.panel.know({ notice });
    if (this.playback) this.panel.show(this.playback, this.nodes);
    question?.show(
      notice !== undefined || consent === "off" ? undefined : consent ? "sharing" : "question",
      video,
    );
  }

  /** Runs for as long as the page is open. */
  async run(): Promise<void> {
    const { supervisor } = this;
    if (!Hls.isSupported() && this.video.canPlayType("application/vnd.apple.mpegurl") === "") {
      supervisor.notice =
        "Live streams do not play in this browser: it has no Media Source Extensions.";
      this.panel.know({ notice: supervisor.notice });
      return;
    }
    for (;;) {
      const found = supervisor.needsProbe(performance.now()) ? await this.probe() : undefined;
      if (found && supervisor.probed(found, performance.now()) && found.state === "live")
        await this.start(found.isDash);
      const pause = supervisor.nextProbe(found ? PROBE_MS : LOOK_MS, performance.now());
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }

  private async probe(): Promise<Probe> {
    const found = await probe(this.stream.source);
    // The browser's own player needs no CORS.
    return found.state === "cors" && !Hls.isSupported()
      ? { state: "live", isDash: false, mark: String(Date.now()), targetMs: 6_000, isLong: true }
      : found;
  }

  private async start(isDash: boolean): Promise<void> {
    const { video, stream } = this;
    if (!Hls.isSupported()) {
      video.src = stream.source;
      return;
    }
    const channel = stream.channel ?? (await this.onDemand());
    if (this.playback) this.panel.retire(this.playback);
    const old = this.playback;
    this.playback = undefined;
    await old?.stop();
    const library = this.offer(librariesFor(isDash));
    this.playback =
      library === "hlsjs" && channel
        ? withAdapter(video, stream.source, { ...this.options, channel })
        : withScript(library, video, { ...stream, isDash }, { ...this.options, channel });
  }

  /** Has the channel created, or created again if it was idle. */
  private async onDemand(): Promise<string | undefined> {
    this.lookedUpAt = performance.now();
    const found = await lookUp(location.origin, { source: this.stream.source }).catch(
      () => undefined,
    );
    return found?.channel ?? undefined;
  }

  /** Offers the players that can play the stream, and returns the chosen one or else the first. */
  private offer(able: [string, ...string[]]): string {
    const menu = get("library") as HTMLSelectElement;
    for (const option of menu.options) option.disabled = !able.includes(option.value);
    menu.disabled = false;
    menu.onchange = () => {
      keptLibrary.write(menu.value);
      location.reload();
    };
    return (menu.value = able.find((name) => name === keptLibrary.read()) ?? able[0]);
  }

  private get options(): Omit<EspalierOptions, "channel"> {
    const { panel, token } = this;
    return {
      endpoints: [location.origin],
      token,
      consent: this.consent ?? "off",
      onSession: (problem) => {
        panel.know({ problem });
        const isDue = performance.now() > this.lookedUpAt + LOOK_UP_MS;
        if (problem !== undefined && this.stream.channel === null && isDue) void this.onDemand();
      },
      onJoined: () => {
        panel.know({ isInTree: true });
      },
      onLeft: () => {
        panel.know({ isInTree: false, problem: undefined });
      },
    };
  }
}
