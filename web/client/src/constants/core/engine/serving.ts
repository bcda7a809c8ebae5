// Generated from peer/core/src/engine/serving.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * The bytes of a link's limit that chunks leave free for statements and small frames, and that
 * statements leave free for small frames.
 */
export const RESERVES = [8192, 4096] as const;

/** The maximum number of frames that are sent for one event. */
export const MAX_FRAMES = 1024;

/** The number of a track's newest objects that show its rate. */
export const RATED = 10;
