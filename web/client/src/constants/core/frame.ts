// Generated from peer/core/src/frame/mod.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The lowest and the highest protocol version that this implementation supports. */
export const VERSIONS = [3, 3] as const;

/** The maximum length of a frame in bytes: a whole chunk and its header. */
export const MAX_FRAME = 61472;

/** The length of a DATA frame's header in bytes, including the kind byte. */
export const DATA_HEADER_LENGTH = 32;

/** The length of a STATEMENT frame's header in bytes, including the kind byte. */
export const STATEMENT_HEADER_LENGTH = 9;

/** The maximum length of all other frames in bytes. */
export const MAX_CONTROL_FRAME = 4096;

/** The maximum number of ranges in a REQUEST. */
export const MAX_RANGES = 64;

/** The maximum number of stripes in a track. */
export const MAX_STRIPES = 16;

/** The maximum length of the reason in a BYE, in bytes. */
export const MAX_REASON = 256;

/** The length of a ping or a pong in bytes, including the kind byte. */
export const PING_LENGTH = 9;

export const PING = 16;

export const PONG = 17;
