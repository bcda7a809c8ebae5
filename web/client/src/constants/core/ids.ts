// Generated from peer/core/src/ids.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * The greatest known depth; anything deeper counts as unknown. Without this limit, two peers
 * that wait for each other would increase their depths forever.
 */
export const DEEPEST = 64;
