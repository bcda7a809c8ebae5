// Generated from libs/model/src/ids.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** Tracks of parts have the number of the track of whole segments plus this one. */
export const PARTS = 32768;
