// Draws who visits when. A seed gives every system the same visits.
import { randomFrom } from "../random.mjs";

/** The generator's first number is tiny for a small seed, so seeds are spread by this prime. */
const SEED_STEP = 7_919;

/**
 * Returns for each home when its first visit `starts`, and the `lengths` of its visits, in seconds.
 * They follow each other until the run ends, and last from a half to one and a half of `visit`.
 */
export function drawSchedule({ viewers, seconds, visit, apart }, seed) {
  const random = randomFrom(seed * SEED_STEP);
  return Array.from({ length: viewers }, (_, home) => {
    const starts = home * apart;
    const lengths = [];
    let left = seconds - starts;
    while (left > 0) {
      const drawn = visit * (0.5 + random());
      // A rest that is too short for a visit of its own is added to this one.
      const length = left - drawn < visit / 4 ? left : drawn;
      lengths.push(length);
      left -= length;
    }
    return { starts, lengths };
  });
}
