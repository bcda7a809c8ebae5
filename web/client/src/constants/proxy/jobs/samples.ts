// Generated from peer/proxy/src/jobs/samples.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How many bytes are compared at the start of an object, where its headers are. */
export const HEAD = 2048;

/** How many are compared at its end. */
export const TAIL = 256;
