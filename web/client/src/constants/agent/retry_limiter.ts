// Generated from peer/agent/src/retry_limiter.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The waits that hls.js uses between its attempts, without the jitter. */
export const FIRST_WAIT = 2000;

export const LONGEST_WAIT = 8000;

/** The longest wait of an urgent read, from the beginning of the last attempt. */
export const URGENT_WAIT = 1000;

/** The longest wait that a server can ask for. */
export const LONGEST_ASKED = 60000;
