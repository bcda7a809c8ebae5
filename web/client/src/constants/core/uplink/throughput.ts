// Generated from peer/core/src/uplink/throughput.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The mean is that of about this much time of sending. A twentieth of it is enough for a first one. */
export const MEMORY = 20000;
