// Generated from peer/proxy/src/membership/retry.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The mean pause after a node has turned the viewer away. By then the rollout may include more viewers. */
export const REFUSED_PAUSE = 300000;
