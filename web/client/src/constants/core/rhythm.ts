// Generated from peer/core/src/rhythm.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The shortest and the longest time in which a statement is due. */
export const LIMITS = [100, 30000] as const;
