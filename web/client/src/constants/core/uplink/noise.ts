// Generated from peer/core/src/uplink/noise.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A difference of less than this means nothing. */
export const PRECISION = 2;
