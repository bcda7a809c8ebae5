// Generated from peer/proxy/src/matcher.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How many equal segments a viewer with credentials needs. A/B watermarks agree in every second one. */
export const PROOFS = 6;

/** So many are enough for a viewer that samples each segment, once the audience has shown that there is no mark. */
export const VOUCHED_PROOFS = 2;

/** Each strike of a doubt asks for as many more, up to so many strikes. */
export const MAX_STRIKES = 4;

/**
 * The signer may read nothing while a viewer stays out of the tree, so the viewer tries again after a pause of
 * so many requests. It doubles with each try.
 */
export const FIRST_PAUSE = 4;

/** The longest such pause. Each strike after the first adds one. */
export const LONGEST_PAUSE = 64;

/** The viewer reports a doubt for at least so many requests, so that the finding outlasts a try. */
export const REPORTED = 30;

/** How many responses are kept until their objects are signed. */
export const MAX_EVIDENCE = 8;

/** Dates within this time are equal. */
export const EQUAL_DATES_MS = 1000;

/** Up to this time, they may have drifted. */
export const DRIFTED_DATES_MS = 10000;

/** How many of the newest objects show how a track's names change. */
export const EXAMPLES = 4;

/** A player follows the live edge if it has had one of so many newest segments. */
export const FOLLOWED = 3;
