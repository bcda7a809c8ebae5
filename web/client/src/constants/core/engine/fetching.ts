// Generated from peer/core/src/engine/fetching.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * How long a request may make no progress before it is cancelled and repeated. Time before it is
 * sent does not count.
 */
export const FETCH_SILENCE = 3000;

/** How long further mismatches are expected after one, as with two encoders behind one CDN. */
export const MISMATCHES_LAST = 60000;
