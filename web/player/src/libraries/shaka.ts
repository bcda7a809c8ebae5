/** Plays with Shaka Player. */
import shaka from "shaka-player";

export function play(video: HTMLVideoElement, source: string): void {
  const player = new shaka.Player();
  void player.attach(video).then(() => player.load(source));
}
