/** Plays with dash.js. */
import { MediaPlayer } from "dashjs";

export function play(video: HTMLVideoElement, source: string): () => void {
  const player = MediaPlayer().create();
  player.initialize(video, source, true);
  // Otherwise it asks a third party for the time if the MPD names no server.
  player.clearDefaultUTCTimingSources();
  return () => {
    player.destroy();
  };
}
