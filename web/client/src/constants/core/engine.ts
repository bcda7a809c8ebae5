// Generated from peer/core/src/engine/mod.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The interval between ticks while objects are being received. */
export const BUSY_TICK = 50;

/** The interval between ticks otherwise. */
export const IDLE_TICK = 500;

/**
 * An event triggers a tick if the last one was at least this long ago. While a stream flows, its
 * events therefore replace most timers.
 */
export const TICK_AGAIN = 40;
