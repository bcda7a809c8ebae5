// Generated from peer/core/src/pace.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The time per chunk that is assumed for an untried neighbour. It corresponds to 5 Mbit/s. */
export const UNTRIED = 100;
