// Generated from peer/agent/src/links.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long signals are kept from a peer that the engine has not asked for. */
export const SIGNAL_LIFETIME = 5000;

/** How many signals may wait, over all peers. */
export const MAX_WAITING = 256;
