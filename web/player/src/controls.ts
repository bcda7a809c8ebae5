/**
 * The controls on the video. Media Chrome has the buttons, the shortcuts and the gestures. The menus
 * are the browser's own, because these can reach beyond a small iframe.
 */
// The elements read their labels when they are defined, so the words come first.
import { words } from "./words.js";
import "media-chrome/dist/media-controller.js";
import "media-chrome/dist/media-airplay-button.js";
import "media-chrome/dist/media-fullscreen-button.js";
import "media-chrome/dist/media-mute-button.js";
import "media-chrome/dist/media-pip-button.js";
import "media-chrome/dist/media-play-button.js";
import "media-chrome/dist/media-volume-range.js";
import { get, reveal, video, write } from "./dom.js";

export interface Menu {
  readonly labels: readonly string[];
  /** -1 for automatic quality, and for no captions. */
  readonly selected: number;
  readonly select: (index: number) => unknown;
}

/** What a player knows and the video element does not. */
export interface Abilities {
  /** The position at the player's usual distance from live, in seconds. */
  readonly live?: number | null;
  readonly quality?: Menu;
  readonly audio?: Menu;
}

/** How far a viewer may be behind and still count as live, unless segments are longer, in seconds. */
const SLACK_SECONDS = 4;

export function setUpControls(): void {
  // Notices stay visible in full screen.
  Object.assign(get("controller"), { fullscreenElement: get("screen") });
  get("sound").onclick = () => {
    video.muted = false;
    video.focus();
  };
  video.addEventListener("loadedmetadata", play);
  // A new source discards pending events, so the mute button would miss the click that started it.
  video.addEventListener("loadstart", () => video.dispatchEvent(new Event("volumechange")));
  video.addEventListener("resize", () => {
    const ratio = video.videoWidth / video.videoHeight;
    if (ratio) get("screen").style.setProperty("--ratio", String(ratio));
  });
  // Media Chrome would take the keys that operate these elements as shortcuts.
  for (const element of get("controller").querySelectorAll<HTMLElement>("button, select"))
    element.onkeydown = (event) => {
      if (/^( |Arrow)/.test(event.key)) event.stopPropagation();
    };
}

/** Plays, without audio if the browser allows none before a click. */
function play(): void {
  video.play().catch((error: unknown) => {
    if (video.muted || (error as Error).name !== "NotAllowedError") return;
    video.muted = true;
    play();
  });
}

export function showControls(
  { live, quality, audio }: Abilities,
  segmentSeconds: number,
  isReplay: boolean,
): void {
  const { seekable, currentTime, paused } = video;
  const edge = live ?? (seekable.length > 0 ? seekable.end(seekable.length - 1) : 0);
  const isLate = edge - currentTime > Math.max(SLACK_SECONDS, segmentSeconds);
  // A player that is still starting finds its position by itself.
  const isBehind = isReplay || (currentTime > 0 && (paused || isLate));
  write("live", isBehind ? words.back : words.live);
  get("live").classList.toggle("behind", isBehind);
  get("live").onclick = () => {
    // The timeline then changes to the live stream.
    if (isReplay) return;
    if (isBehind && edge > video.currentTime) video.currentTime = edge;
    play();
  };
  // A viewer who has heard the audio and muted it needs no reminder.
  if (!video.muted && !paused) get("sound").classList.add("heard");
  reveal("sound", video.muted);
  showMenu("quality", quality, 2, words.auto);
  showMenu("audio", audio, 2);
  showMenu("captions", captions(), 1, words.off);
}

/** Shows a menu if it has the `least` number of entries. `none` is the label for -1. */
function showMenu(id: string, menu: Menu | undefined, least: number, none?: string): void {
  const list = get(id) as HTMLSelectElement;
  reveal(id, menu !== undefined && menu.labels.length >= least);
  list.parentElement?.toggleAttribute("hidden", list.hidden !== false);
  if (!menu) return;
  list.onchange = () => menu.select(Number(list.value));
  // Any change would disturb a menu that is open.
  const content = JSON.stringify(menu);
  if (list.dataset.content === content) return;
  list.dataset.content = content;
  list.replaceChildren(...menu.labels.map((label, index) => new Option(label, String(index))));
  if (none !== undefined) list.prepend(new Option(none, "-1"));
  list.value = String(menu.selected);
}

function captions(): Menu {
  const tracks = [...video.textTracks].filter(({ kind }) => /captions|subtitles/.test(kind));
  return {
    labels: tracks.map(({ label, language }) => label || language || words.captions),
    selected: tracks.findIndex(({ mode }) => mode === "showing"),
    select(index) {
      for (const track of tracks) track.mode = track === tracks[index] ? "showing" : "disabled";
    },
  };
}

export function renditionLabel(height: number, bitrate: number): string {
  const rate = `${Number((bitrate / 1e6).toPrecision(2))} Mbit/s`;
  return height ? `${height}p · ${rate}` : rate;
}
