// Generated from peer/proxy/src/jobs/hold.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long a request waits for the session and its track while the CDN is spared. */
export const JOINING = 3000;
