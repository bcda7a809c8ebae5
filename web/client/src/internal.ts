/**
 * `@espalier/client/internal`: what the adapter for hls.js and the player page share with the script. It
 * is not for pages, and may change with each release.
 */
export * from "./any/question.js";
export * from "./players/demand.js";
export * from "./players/figures.js";
export * from "./players/joined.js";
export * from "./players/lookup.js";
export * from "./players/meter.js";
export * from "./players/names.js";
export * from "./players/objects.js";
export * from "./players/patience.js";
export * from "./players/rate.js";
export * from "./players/samples.js";
export * from "./players/use.js";
export { LEAST_HOLD_BACK } from "./engine/timing.js";
