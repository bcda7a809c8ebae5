// Generated from peer/core/src/engine/parts.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * How long a segment whose descriptor has arrived waits for missing parts. The CDN can then still
 * answer before the children ask other peers, which they do after one second.
 */
export const PARTS_TIMEOUT = 700;
