// Generated from peer/core/src/scheduler/limits.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum number of simultaneous requests. */
export const MAX_FETCHES = 6;

/**
 * The maximum number of simultaneous requests for whole segments that the player gets in parts. Only children
 * need these segments, and they can wait longer than a player of parts. The other requests remain free for
 * the parts, however slow the CDN is.
 */
export const MAX_FETCHES_FOR_CHILDREN = 2;
