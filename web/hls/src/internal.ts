/** For the node's player page. It may change in any release. */
export { stayNear } from "./latency.js";
