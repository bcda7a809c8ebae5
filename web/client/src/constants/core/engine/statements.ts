// Generated from peer/core/src/engine/statements.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The maximum number of verified statements whose hashes are kept to recognise copies. */
export const MAX_VERIFIED = 4096;

/** The number of segments whose descriptors are kept for a track that the peer does not receive. */
export const MAX_SPARE = 64;
