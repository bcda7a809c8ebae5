// Generated from peer/core/src/downstream.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum number of subscriptions of one child. */
export const MAX_SUBSCRIPTIONS = 64;

/** The maximum number of objects that one neighbour may request, or seek, at a time. */
export const MAX_REQUESTS = 128;

/**
 * The maximum number of separate cancelled runs that are stored for a subscription. The oldest are
 * dropped first.
 */
export const MAX_CANCELLED = 64;

/** The number of sent chunks that are remembered. More are not on their way at a time. */
export const MAX_RECENT = 16;

/** How long an explicit request remains valid. */
export const REQUEST_LIFETIME = 2000;

/** The maximum number of objects and chunks that one search for the next item to send examines. */
export const MAX_STEPS = 4096;
