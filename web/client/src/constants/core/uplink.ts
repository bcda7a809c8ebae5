// Generated from peer/core/src/uplink.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long data may wait in the uplink's queue. */
export const TARGET = 6;

/** How many pings must have waited before the rate falls. */
export const PROBES = 4;

/** The longest time between two pings while data waits. */
export const PING_INTERVAL = 100;

/** The time between two probes. It is half as long after one that has waited. */
export const PROBE_INTERVAL = 200;

/** After so many of these intervals, a ping is also sent after a pause. */
export const OVERDUE = 3;

/**
 * The changes of the rate per mille: the highest rise, the fall for each [`TARGET`], and the
 * deepest fall.
 */
export const RISE = 60;

export const FALL = 100;

export const DEEPEST_FALL = 500;

/** The highest rise until the uplink has been full, if half of the rate is in use. */
export const FIRST_RISE = 200;

/**
 * The same if the answer took less than [`TARGET`], as in a LAN. On a longer path, the transport's
 * congestion window would hide a queue for too long.
 */
export const NEAR_RISE = 500;

/**
 * The rate rises only if one part in so many was used since the last ping. A ping after a pause
 * finds no queue, however slow the line is.
 */
export const IN_USE = 3;

/** The rate in bit/s to begin with if the line is not known. Hardly any line carries less. */
export const FIRST = 3000000;

/** Home lines download up to so many times as fast as they upload. */
export const ASYMMETRY = 12;

/** The rate does not fall below this one in bit/s, so that pings still show when the line is free. */
export const LOWEST = 256000;

/**
 * The best rates of at least this long count in the report. The rate rises and falls a little all
 * the time.
 */
export const REPORTED_OVER = 5000;

/** What the uplink has carried counts for at least this long, which is more than a segment. */
export const CARRIED_OVER = 3000;

/** How long a message occupies the uplink at most. Other traffic of the household waits as long. */
export const LONGEST_MESSAGE = 30;

/** The largest number of messages for a chunk. */
export const MOST_FRAGMENTS = 8;

/**
 * The size of the pacer's burst, as time on the uplink. Timers are accurate to about a millisecond.
 * Without a burst, a fast uplink would wait for a timer after every message.
 */
export const AT_ONCE = 5;

/** With so many bytes in flight, a link still sends a ping at once: SCTP's window is never smaller. */
export const IDLE = 2400;

/** For so many received bytes, about one byte of acknowledgements is sent, by TCP as by SCTP. */
export const ACKNOWLEDGED = 25;

/** For this long after data from the CDN, or to a child, a ping may have waited behind it. */
export const READING = 100;
