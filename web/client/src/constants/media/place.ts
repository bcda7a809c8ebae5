// Generated from libs/media/src/place.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How many segments a feed describes from its place on. */
export const AHEAD = 16;
