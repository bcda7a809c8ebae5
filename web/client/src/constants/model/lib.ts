// Generated from libs/model/src/lib.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The largest number of tracks in a stream, and therefore in one message about tracks. */
export const MAX_TRACKS = 128;
