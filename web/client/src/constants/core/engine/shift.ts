// Generated from peer/core/src/engine/shift.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * How many segments the peer pulls before the player asks for them. Slow suppliers would otherwise drain
 * its buffer.
 */
export const PREFETCHED = 2;
