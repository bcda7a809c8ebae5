// Generated from peer/proxy/src/jobs/rest.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How many bytes must overlap where the CDN continues a response. */
export const OVERLAP = 256;
