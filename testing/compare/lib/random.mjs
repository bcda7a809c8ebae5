/**
 * Returns a random number generator (Park and Miller's). The same seed gives the same numbers, so
 * that every system has the same audience.
 */
export function randomFrom(seed) {
  let state = 1 + (seed % 2_147_483_646);
  return () => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
}
