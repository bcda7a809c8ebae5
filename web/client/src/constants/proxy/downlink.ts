// Generated from peer/proxy/src/downlink.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** A connection has room for each segment twice if the CDN sends one in this fraction of its duration. */
export const TWICE_DIVISOR = 3;

/** A download is overdue once it is later than estimated by this fraction of its duration. */
export const OVERDUE_DIVISOR = 4;
