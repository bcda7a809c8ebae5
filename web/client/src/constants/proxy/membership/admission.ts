// Generated from peer/proxy/src/membership/admission.rs. Durations are in ms.
// ESPALIER_GENERATE=write cargo nextest run -p xtask constants

/** How long a viewer does without an answer before it joins. */
export const ANSWER_TIMEOUT = 3000;

/** How often a viewer that the node does not count looks whether it has joined or left the trees. */
export const SETTLED_INTERVAL = 5000;

/** How often a viewer that has never called looks whether it may. */
export const FIRST_INTERVAL = 1000;
