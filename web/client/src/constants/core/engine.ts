// Generated from peer/core/src/engine/mod.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** There are so many ticks in the time that the most urgent object has to spare. */
export const TICKS_IN_SPARE = 16;

/** The shortest interval between ticks. */
export const BUSY_TICK = 50;

/** The longest one. */
export const IDLE_TICK = 500;

/**
 * An event triggers a tick if the last one was at least this long ago. While a stream flows, its
 * events therefore replace most timers.
 */
export const TICK_AGAIN = 40;
