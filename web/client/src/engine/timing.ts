/** The least distance from live, in ms. Nearer, no parent of a page would be in time. MediaMTX recommends 500. */
export const LEAST_HOLD_BACK = 1_500;
