// Generated from peer/core/src/engine/player.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * How long an object is awaited, in target durations. It counts as listed at the origin for so long if no
 * header defines the window.
 */
export const UNLISTED_AFTER = 8;

/** The number of failed requests after which an overdue object is given up, if the origin no longer lists it. */
export const MAX_FAILURES = 5;
