/** Plays with Video.js. */
import videojs from "video.js";

export function play(video: HTMLVideoElement, src: string): void {
  // The page has no styles for Video.js, so the browser's own controls are used.
  const type = /\.mpd($|\?)/i.test(src) ? "application/dash+xml" : "application/x-mpegURL";
  videojs(video, { children: ["mediaLoader"], sources: [{ src, type }] }, () => {
    video.controls = true;
  });
}
