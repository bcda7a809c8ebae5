// Generated from peer/core/src/frame/codec.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum length of a channel id, which has the form `[a-z][a-z0-9-]{0,62}`. */
export const MAX_CHANNEL = 63;
