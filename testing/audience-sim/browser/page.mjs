// One page: it passes the simulator's inputs to the browser's parts, and collects their outputs.
// `src/page/protocol.rs` describes both.
import { EventLoop } from "./event_loop.mjs";
import { Http } from "./http.mjs";
import { Site } from "./site.mjs";
import { WebRtc } from "./webrtc.mjs";
import { globalsOf } from "./window.mjs";

export class Page {
  #outputs = [];
  #pieces = [];
  #state;
  #bundle;
  #site;

  /** Takes the task that opens it. */
  constructor({ page, nowMs, input: settings }, bundle) {
    this.number = page;
    this.#bundle = bundle;
    this.#state = 1 + (settings.seed % 2_147_483_646);
    this.loop = new EventLoop(this.emit);
    this.loop.begin(nowMs);
    this.http = new Http(this.emit);
    this.webRtc = new WebRtc(this, settings.nat);
    this.globals = globalsOf(this, settings);
  }

  emit = (output, bytes) => {
    this.#outputs.push([output, bytes?.length ?? 0]);
    if (bytes) this.#pieces.push(bytes);
  };

  note = (text) => this.emit({ type: "note", text });

  fail = (error) => this.emit({ type: "error", text: error?.stack ?? String(error) });

  /** Park and Miller's generator. */
  random() {
    this.#state = (this.#state * 48_271) % 2_147_483_647;
    return this.#state / 2_147_483_647;
  }

  run({ nowMs, buffered, input }, bytes) {
    this.loop.begin(nowMs);
    for (const [connection, amount] of buffered) this.webRtc.setBuffered(connection, amount);
    try {
      this.#handle(input, bytes);
    } catch (error) {
      this.fail(error);
    }
  }

  takeOutputs() {
    const answer = { outputs: this.#outputs.splice(0), wakeMs: this.loop.wake };
    return [answer, this.#pieces.splice(0)];
  }

  #open(settings) {
    this.#site = new Site(this, this.#bundle.exportsFor(settings.frontEnd), settings);
  }

  #handle(input, bytes) {
    const { loop, webRtc } = this;
    const player = this.#site?.players[input.player];
    switch (input.type) {
      case "open":
        return this.#open(input);
      case "timer":
        return loop.fire();
      case "done":
        return loop.finish(input.work);
      case "response":
        return this.http.answer(input, bytes);
      case "opened":
        return webRtc.opened(input.connection) || this.emit({ ...input, type: "close" });
      case "message":
        return webRtc.receive(input, bytes);
      case "drained":
        return webRtc.drained(input.connection);
      case "closed":
        return webRtc.closed(input.connection);
      case "master":
        return player.takeMaster(input.text);
      case "playlist":
        player.media.list(input);
        return player.takePlaylist(input);
      case "load":
        return player.load(input.request, input.url, input);
      case "abandon":
        return player.abandon();
      case "playback":
        return player.show(input);
      case "spare":
        window.navigator.connection.type = input.canSpare ? "wifi" : undefined;
        return window.navigator.connection.dispatchEvent(new Event("change"));
      case "inspect":
        return this.emit({
          ...{ type: "statistics", linksBegun: webRtc.linksBegun },
          ...this.#site.statistics(),
        });
      case "hide":
        return window.dispatchEvent(new Event("pagehide"));
      case "discard":
        return undefined;
      default:
        throw new Error(`the input ${input.type} is unknown`);
    }
  }
}
