/**
 * The engine decides when the CDN is asked for an object that it knows. A player reads one by itself
 * only if the engine has made no progress with it for this long, in ms.
 */
export const watchdogMs = (isPart: boolean): number => (isPart ? 1_500 : 6_000);
