// Generated from peer/core/src/cdn_speed.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The rate is that of about this much time of downloading. */
export const MEMORY = 2000;
