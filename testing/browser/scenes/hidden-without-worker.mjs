// The scene `hidden` in a page that may not start a worker, so that its timers fire once a second.
import hidden from "./hidden.mjs";

export default (stage, say) => hidden(stage, say, { without: "Worker" });
