// Generated from peer/core/src/scheduler/peers.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A neighbour is asked for as many chunks as it delivers in this time and a round trip. */
export const WINDOW = 300;
