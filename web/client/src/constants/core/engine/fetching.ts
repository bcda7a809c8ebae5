// Generated from peer/core/src/engine/fetching.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * How long a request may make no progress before it is cancelled and repeated. Time before it is
 * sent does not count.
 */
export const FETCH_SILENCE = 3000;

/** The first and the longest pause after a failed request. The pause doubles with each failure. */
export const RETRY = [200, 2000] as const;

/** How long further mismatches are expected after one, as with two encoders behind one CDN. */
export const MISMATCHES_LAST = 60000;
