/** Plays with Video.js. */
import videojs from "video.js";

/** Video.js removes the element when it ends, so one player serves all streams. */
let player: ReturnType<typeof videojs> | undefined;

export function play(video: HTMLVideoElement, src: string, isDash: boolean): () => void {
  // The page has no styles for Video.js, so the browser's own controls are used.
  player ??= videojs(video, { children: ["mediaLoader"] }, () => {
    video.controls = true;
  });
  player.src({ src, type: isDash ? "application/dash+xml" : "application/x-mpegURL" });
  return () => undefined;
}
