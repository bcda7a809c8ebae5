// Generated from peer/core/src/track.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The number of target durations between a player and the live edge. */
export const TARGETS_BEHIND = 3;

/** The target duration that applies until a header defines it. */
export const DEFAULT_TARGET = 4000;

/**
 * The minimum grace period for late statements on a track of parts. A delay at the signer lasts
 * equally long whether or not segments are divided into parts.
 */
export const PARTS_GRACE = 1500;

/** How long a player may need from the arrival of an object until it can show it. */
export const HANDOVER = 200;
