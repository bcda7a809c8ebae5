// Generated from peer/proxy/src/patience.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How often a request that waits is judged anew. */
export const GLANCE = 100;

/** How much buffer must be left when the CDN is asked, apart from the time for the request. */
export const RESERVE = 500;

/** How long a player may wait for a descriptor, in durations of the object. */
export const LONGEST_FIXED = 2;

/** The same if it could switch down, which it does if it takes the wait for a slow connection. */
export const LONGEST_ADAPTIVE = 0.6;

/** If the chunks have not come after so many durations, the connection is slow. */
export const LONGEST_LATE = 1;

/** The shortest of these limits. Players request parts before they exist. */
export const LEAST_LIMIT = 1000;

/** If the wait is hidden from the player, this share of its buffer counts as the object's duration. */
export const HIDDEN_SHARE = 0.7;

/** A collapsed connection first shows as a silence this much longer than usual. */
export const SILENCE = 300;

/** A request for a part goes to the CDN if the relay engine makes no progress for this long. */
export const WATCHDOG_PART = 1500;

/** The same for a segment. */
export const WATCHDOG_SEGMENT = 6000;

/** While the CDN is spared, the relay engine has the last resort. The watchdog only guards against its faults. */
export const WATCHDOG_SPARING = 20000;

/** A full CDN is probed so many times less often. An office can stay full, and its players must still climb. */
export const RARER_PROBES = 30;
