// Generated from peer/core/src/backlog.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A link is behind if more bytes than this wait on it, because that is more than one chunk. */
export const BEHIND = 65536;
