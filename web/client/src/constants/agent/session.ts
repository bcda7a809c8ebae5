// Generated from peer/agent/src/session/mod.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * Proxies end streams after a time, or after a number of bytes. A session that has lasted this long
 * counts as lost only if the next attempt fails too.
 */
export const RENEWED_AFTER = 10000;
