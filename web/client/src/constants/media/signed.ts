// Generated from libs/media/src/signed.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/**
 * The prefix of the bytes that are signed. It keeps a signature that the same key made for another
 * purpose from being accepted as the signature of a statement.
 */
export const SIGNING_DOMAIN = "espalier.statement.v1\u0000";
