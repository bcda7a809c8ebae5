// Generated from peer/core/src/bundle.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The largest number of connections of a link. */
export const MAX_CONNECTIONS = 4;

/** The kind byte of a message that has a frame's number before the frame. */
export const NUMBERED = 11;

/** How many frames may wait for an earlier one, and how many bytes they may have. */
export const MAX_EARLY = [8192, 16777216] as const;
