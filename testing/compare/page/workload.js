// A fixed piece of work, whose duration gives a machine's speed. It mixes what a viewer's code does:
// small objects, maps, sorting, strings and bytes. Any change makes earlier durations incomparable.
const ROUNDS = 100;
const ENTRIES = 2_000;

function round(seed) {
  const entries = new Map();
  const bytes = new Uint8Array(16 * ENTRIES);
  let state = seed;
  for (let index = 0; index < ENTRIES; index++) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 1;
    entries.set(`entry ${state}`, { index, rank: state % 1_000 });
    bytes.fill(state & 0xff, 16 * index, 16 * (index + 1));
  }
  const sorted = [...entries.values()].sort((one, other) => one.rank - other.rank);
  return bytes.reduce((hash, byte) => Math.imul(hash ^ byte, 16_777_619), sorted[0].index);
}

/** Does the work. It returns the result, so that the compiler cannot leave anything out. */
export function runWorkload() {
  let state = 1;
  for (let count = 0; count < ROUNDS; count++) state = round(state);
  return state;
}
