// Firefox is fed by a native peer, and feeds another one.
import mixed from "./mixed.mjs";

export default async (stage, say) => mixed(stage, say, await stage.firefox());
