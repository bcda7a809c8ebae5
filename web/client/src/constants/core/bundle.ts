// Generated from peer/core/src/bundle.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The kind byte of a message that has a frame's number before the frame. */
export const NUMBERED = 11;
