// Generated from peer/proxy/src/rate.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The bandwidth that does not limit the player, as a multiple of the next better bitrate. */
export const HEADROOM_BETTER = 2;

/** The same for a player at the best rendition, as a multiple of its bitrate. */
export const HEADROOM_BEST = 1.5;

/** Below this multiple of the lowest bitrate, a viewer can only gain from sharing, as in a crowded office. */
export const HEADROOM_STARVED = 1.2;

/** A player that has this multiple of the next better bitrate, and does not switch up, has a limit of its own. */
export const HEADROOM_AMPLE = 4;

/** A download that is so much faster than the last one shows that the connection has changed. */
export const JUMP = 2;

/** How long a player's own estimate needs to follow such a change. */
export const SETTLING = 30000;

/** Data that arrives while the device is busy seems faster than it was. */
export const LEAST_TIME = 20;

/** A viewer that shares on a limited connection takes one in so many objects from the CDN, at least. */
export const PROBE_EVERY = 15;

/** The usual wait for a chunk, until the viewer has seen some. */
export const FIRST_WAIT = 2000;

/** What is left of the usual wait after a segment with shorter ones. */
export const WAIT_DECAY = 0.8;
