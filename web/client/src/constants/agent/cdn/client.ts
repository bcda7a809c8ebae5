// Generated from peer/agent/src/cdn/client.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long a CDN that has failed is asked after the others. */
export const AVOIDED_FOR = 30000;
