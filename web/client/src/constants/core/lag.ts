// Generated from peer/core/src/lag.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** The lag is that of about this much time. */
export const MEMORY = 4000;

/** One timer counts as so late at most, and for so long. */
export const LONGEST = 250;

/** The highest slack. A longer wait counts against the network even on a full processor. */
export const MOST_SLACK = 100;

/** With this usual lag, the processor alone can make a parent or a link seem slow. */
export const LOADED = 4;

/** With this one, a viewer opens no link that it can do without, and repairs only for its children. */
export const STRAINED = 40;

/** With this one, it gives up its children. */
export const BUSY = 100;
