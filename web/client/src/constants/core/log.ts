// Generated from peer/core/src/log.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum number of statements in the log. */
export const MAX_ENTRIES = 2048;
