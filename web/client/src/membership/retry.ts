/** Decides when a viewer that a node has turned away tries again. Pure; times are in ms. */
import { REFUSED_PAUSE } from "../constants/proxy/membership/retry.js";

/** `random` is from 0 to 1. It spreads the attempts, so that not all viewers return at once. */
export const pauseAfterRefusal = (random: number): number => REFUSED_PAUSE * (0.5 + random);
