// A stand-in for any player that reads with `fetch`, which the script has wrapped.

export class FetchPlayer {
  #stop;

  constructor(page, video, init) {
    this.page = page;
    this.media = video;
    this.init = init;
  }

  open(url) {
    this.page.http.loaded.add(url);
    void fetch(url);
  }

  takeMaster() {}

  takePlaylist() {}

  async load(request, url) {
    const { emit } = this.page;
    const { signal } = (this.#stop = new AbortController());
    try {
      const response = await fetch(url, { ...this.init, signal });
      const bytes = await response.bytes();
      emit({ type: "loaded", request, status: response.status }, bytes);
    } catch {
      emit({ type: "loaded", request, status: null, hasBrokenOff: !signal.aborted });
    }
  }

  abandon() {
    this.#stop?.abort();
  }

  show(playback) {
    this.media.show(playback);
  }
}
