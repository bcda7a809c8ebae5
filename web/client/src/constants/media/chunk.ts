// Generated from libs/media/src/chunk.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

export const HASH_LEN = 32;
