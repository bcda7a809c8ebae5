// Generated from peer/core/src/engine/reports.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A source is reported after this many consecutive late segments, or four times as many parts. */
export const LATE_OBJECTS = 3;

/** The number of the newest segments whose mean size is the usual one. */
export const USUAL_OVER = 30;
