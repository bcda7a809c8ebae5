// Generated from peer/agent/src/session/attachment.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The largest message that a node may send, in bytes. */
export const MAX_MESSAGE = 4194304;
