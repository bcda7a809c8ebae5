// Generated from peer/core/src/uplink/nonce.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The first half of a nonce that asks for the time of arrival. */
export const TIMED = 1953066341;

/** The unit of the clock in answers. */
export const TICK = 0.1;
