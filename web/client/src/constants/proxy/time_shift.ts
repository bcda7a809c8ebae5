// Generated from peer/proxy/src/time_shift.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A player that requests segments further behind live is not served by the trees. */
export const REACH = 45000;

/** A rewound player is live again within so many segments. A growing buffer alone must not bring it back. */
export const LIVE_SEGMENTS = 3;

/** A player with less media than this may not have begun to play, so it waits for nothing. ExoPlayer needs so much. */
export const STARTING_BUFFER = 2500;

/** How long requests wait for the session and their descriptors, until one is described again. */
export const SEEK_WAIT = 3000;
