// Generated from peer/proxy/src/demand.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A track has no player after so many segments without a request. Blocking reloads take three. */
export const UNUSED_SEGMENTS = 5;
