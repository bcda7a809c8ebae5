// Generated from peer/proxy/src/membership/participation.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The player may take nothing for so many segments, and `TIMEOUT_MARGIN`. */
export const TIMEOUT_SEGMENTS = 3;

export const TIMEOUT_MARGIN = 4000;

/**
 * The tree may have other bytes under the same names only for an ad break, and only another try can tell.
 * The pause doubles with each try that fails.
 */
export const FIRST_USELESS_PAUSE = 8000;

export const MAX_USELESS_PAUSE = 120000;

/**
 * Lateness often passes, as when a player refills its buffer after the encoder's restart. But each try
 * costs duplicate bytes, so the pause doubles with each one that fails.
 */
export const FIRST_LATE_PAUSE = 15000;

export const MAX_LATE_PAUSE = 300000;

/** How many of the latest segments show whether the tree is too late for the player. */
export const LATE_WINDOW = 20;

/** How many segments a try after such a pause lasts. */
export const LATE_TRIAL = 5;

/** How long a viewer that receives no live stream stays without a request, and serves those behind it. */
export const LINGER = 60000;

/** The duration of a segment until the stream has stated it. */
export const ASSUMED_SEGMENT = 6000;
