// The same crowd with a stream that leaves the processor time to spare. It must share at once.
import { ownOrigin } from "../any_player.mjs";
import { LIGHT } from "../origin.mjs";
import flashCrowd from "./flash-crowd.mjs";

export default async function flashCrowdLight(stage, say) {
  const origin = await ownOrigin(stage, LIGHT);
  await stage.channel("light-crowd", origin);
  if ((await flashCrowd(stage, say, origin)) < 40) throw new Error("the tree carries too little");
}
