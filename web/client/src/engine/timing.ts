/** The times in ms that several rules share. `peer/core/src/timing.rs` explains them. */
export const REPLANNING = 10_000;
export const LINE_MEMORY = 30_000;
export const SEPARATION = 60_000;
