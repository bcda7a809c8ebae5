/** Plays with dash.js, Shaka Player or Video.js. Each is downloaded only when it is chosen. */
import type videojs from "video.js";

type Stop = () => unknown;

/** Starts the named player, and returns a function that stops it. */
export async function playWith(
  name: string,
  video: HTMLVideoElement,
  source: string,
  isDash: boolean,
): Promise<Stop> {
  const type = isDash ? "application/dash+xml" : "application/x-mpegurl";
  if (name === "dashjs") return withDashJs(video, source);
  if (name === "shaka") return withShaka(video, source, type);
  if (name === "videojs") return withVideoJs(video, source, type);
  throw new Error(`unknown player: ${name}`);
}

async function withDashJs(video: HTMLVideoElement, source: string): Promise<Stop> {
  const { MediaPlayer } = await import("dashjs");
  const player = MediaPlayer().create();
  player.initialize(video, source, true);
  // Otherwise it asks a third party for the time if the MPD names no server.
  player.clearDefaultUTCTimingSources();
  return () => {
    player.destroy();
  };
}

async function withShaka(video: HTMLVideoElement, source: string, type: string): Promise<Stop> {
  const { default: shaka } = await import("shaka-player");
  const player = new shaka.Player();
  void player.attach(video).then(() => player.load(source, null, type));
  return () => player.destroy();
}

/** Video.js removes the element when it ends, so one player serves all streams. */
let videoJsPlayer: ReturnType<typeof videojs> | undefined;

async function withVideoJs(video: HTMLVideoElement, src: string, type: string): Promise<Stop> {
  // Video.js would add styles when it is loaded, which the page's policy forbids.
  Object.assign(window, { VIDEOJS_NO_DYNAMIC_STYLE: true });
  const { default: create } = await import("video.js");
  // The page has no styles for Video.js, so the browser's own controls are used.
  videoJsPlayer ??= create(video, { children: ["mediaLoader"] }, () => {
    video.controls = true;
  });
  videoJsPlayer.src({ src, type });
  return () => undefined;
}
