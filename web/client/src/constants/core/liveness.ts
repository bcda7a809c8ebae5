// Generated from peer/core/src/liveness.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long a source may be silent before it is pinged. */
export const PING_AFTER = 500;

/** How long to wait for a sign of life after a ping before sending another. */
export const PING_AGAIN_AFTER = 250;

/**
 * The maximum time between pings, however much data arrives. It keeps the round-trip time up to
 * date.
 */
export const RTT_INTERVAL = 5000;

/** The same for a link that is not in use. */
export const IDLE_INTERVAL = 20000;

/**
 * A new link is pinged at doubling intervals, from this one on. A native offerer drops its pings until it has heard the other side,
 * and with Wi-Fi it takes several to find the shortest round trip.
 */
export const FIRST_INTERVAL = 100;

/** A link is silent after this long without a byte. */
export const SILENT_AFTER = 1000;

/** A link is dead after this long without a byte. */
export const DEAD_AFTER = 8000;

/** A neighbour with a longer round trip is not in this peer's LAN. */
export const LAN_ROUND_TRIP = 10;
