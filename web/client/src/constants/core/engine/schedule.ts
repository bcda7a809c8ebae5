// Generated from peer/core/src/engine/schedule.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum number of objects of a track that one pass examines. */
export const MAX_OBJECTS = 32;
