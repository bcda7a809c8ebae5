// Generated from peer/core/src/link.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * The number of statements that the remote peer may send per second in the long term, and the
 * number that it may send at once. The token bucket counts each of them as a byte.
 */
export const STATEMENT_RATE = [200, 20000] as const;

/** The same limits for frames other than DATA and STATEMENT. */
export const CONTROL_RATE = [1000, 10000] as const;

/**
 * The same limits for the bytes of chunks that this peer did not request. Some are legitimate
 * because a Cancel may arrive too late.
 */
export const UNEXPECTED_RATE = [1000000, 16777216] as const;

/**
 * A link that has been behind for so long gets more connections. A new child takes a second or two to
 * catch up, and further handshakes would then fill its uplink if that is narrow.
 */
export const SLOW_AFTER = 3000;
