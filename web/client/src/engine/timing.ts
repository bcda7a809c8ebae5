/** The times in ms that several rules share. `peer/core/src/timing.rs` explains them. */
export const REPLANNING = 10_000;
export const LINE_MEMORY = 30_000;
export const SEPARATION = 60_000;
/** Nearer to live, no parent of a page would be in time. MediaMTX recommends 500. */
export const LEAST_HOLD_BACK = 1_500;
