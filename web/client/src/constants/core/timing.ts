// Generated from peer/core/src/timing.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long the orchestrator may need to change a tree and to tell all peers. */
export const REPLANNING = 10000;

/**
 * How long a measurement of a line or path counts at least. Lines get busy and free, paths change, and
 * clocks differ in speed.
 */
export const LINE_MEMORY = 30000;

/** How long a peer does without links that have harmed it. */
export const SEPARATION = 60000;
