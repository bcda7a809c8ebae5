// Generated from peer/core/src/uplink/unanswered.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** An answer is overdue so long after its link's usual round trip. The jitter of Wi-Fi is mostly less. */
export const TOLERANCE = 30;
