// Generated from peer/core/src/ring.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum number of descriptors that are kept for a track. */
export const MAX_OBJECTS_PER_TRACK = 1024;

/**
 * The number of objects of a segment on a track of parts: its parts, and the descriptor that says
 * that the segment is complete.
 */
export const OBJECTS_OF_A_SEGMENT = 5;

/** The number of segments before the start with which a player may begin. */
export const LISTED_BEFORE = 2;
