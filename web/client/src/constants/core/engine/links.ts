// Generated from peer/core/src/engine/links.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The first and the longest pause before a link is opened again. */
export const RETRY = [1000, 8000] as const;

/**
 * The maximum number of small frames that wait for room on a link. If there are more, the link has
 * failed.
 */
export const MAX_OUTBOX = 256;

/** How long a link may take to open before the remote peer counts as unavailable. */
export const OPEN_TIMEOUT = 5000;
