// Generated from peer/proxy/src/membership/startup.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A player that has downloaded nothing for this time has filled its buffer. */
export const QUIET = 200;

/** A player of parts is never quiet, and the tree may have what a failing CDN lacks. */
export const MAX_STARTUP = 4000;
