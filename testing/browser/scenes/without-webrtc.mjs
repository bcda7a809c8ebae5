// A browser without WebRTC, or a page that may not use it. The viewer must not join a tree, say
// why, and play from the CDN.
import { flawless, player, playOn, statistics } from "../players.mjs";

export default async function withoutWebrtc(stage, say) {
  const tab = await player(stage, { fed: "as it comes", without: "RTCPeerConnection" });
  await playOn([tab], 5);
  await flawless(stage, [tab]);
  const problem = await tab.evaluate(() => window.state.problem);
  say(problem);
  if (!problem.includes("WebRTC") || (await statistics(tab)))
    throw new Error("it has a session nevertheless");
}
