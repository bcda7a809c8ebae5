/** Plays with Shaka Player. */
import shaka from "shaka-player";

export function play(
  video: HTMLVideoElement,
  source: string,
  isDash: boolean,
): () => Promise<unknown> {
  const player = new shaka.Player();
  const type = isDash ? "application/dash+xml" : "application/x-mpegurl";
  void player.attach(video).then(() => player.load(source, null, type));
  return () => player.destroy();
}
