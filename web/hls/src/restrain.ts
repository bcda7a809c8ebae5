/** The shell of {@link Restraint}. */
import type { Supply } from "@espalier/client/internal";
import type Hls from "hls.js";
import { Restraint } from "./control/restraint.js";
import { classOf } from "./watched_player.js";

/** Makes a player follow the node. Returns a function to call after each check-in. */
export function restrain(hls: Hls, supply: Supply, isOurs: () => boolean): () => void {
  const restraint = new Restraint(supply.admission.engine);
  const cap = (): void => {
    if (!isOurs()) return;
    const now = performance.now();
    const isLowered = supply.proxy.reception.isLowered(now);
    const level = restraint.cap(isLowered, hls.autoLevelCapping, hls.minAutoLevel, now);
    if (level !== undefined) hls.autoLevelCapping = level;
  };
  const hold = (): void => {
    const command = restraint.hold(isOurs(), hls.levels.length > 0 && hls.loadingEnabled);
    if (command === "stop") hls.stopLoad();
    else if (command) hls.startLoad();
  };
  const { FRAG_LOADING, FRAG_LOADED } = classOf(hls).Events;
  hls.on(FRAG_LOADING, () => {
    queueMicrotask(hold);
  });
  hls.on(FRAG_LOADED, (_, { frag }) => {
    if ((frag.type as string) === "main") cap();
  });
  return () => {
    cap();
    hold();
  };
}
