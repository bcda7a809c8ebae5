//! Random numbers from a seed.
//!
//! Each part of a simulation has its own stream of numbers. An additional draw in one part
//! therefore does not change the numbers of the others.

use std::time::Duration;

/// A stream of random numbers: SplitMix64, which is the same on every machine and in every version.
#[derive(Debug, Clone)]
pub struct SimRng(u64);

impl SimRng {
    /// Creates the stream of a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a separate stream for a name and a number. Draws from it do not affect this stream.
    pub fn stream(&self, name: &str, number: u64) -> Self {
        let named = name
            .bytes()
            .fold(self.0 ^ number, |state, byte| mix(state.wrapping_add(u64::from(byte) + 0x9e37)));
        Self(mix(named))
    }

    /// Draws the next number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Draws a number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end.max(1)
    }

    /// Draws a number from `low` to `high`, inclusive.
    pub fn range(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// Returns true with a probability of `permille` / 1000.
    pub fn chance(&mut self, permille: u64) -> bool {
        self.below(1000) < permille
    }

    /// Draws a duration from `low` to `high`, inclusive, with a resolution of one microsecond.
    pub fn time(&mut self, low: Duration, high: Duration) -> Duration {
        Duration::from_micros(self.range(micros(low), micros(high)))
    }

    /// Draws a duration from `low` to `high` milliseconds, inclusive.
    pub fn millis(&mut self, low: u64, high: u64) -> Duration {
        self.time(Duration::from_millis(low), Duration::from_millis(high))
    }

    /// Draws a number above 0 and below 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        ((self.next_u64() >> 12) as f64 + 0.5) / (1_u64 << 52) as f64
    }

    /// Draws a number from the standard normal distribution, by the Box-Muller transform.
    pub(crate) fn normal(&mut self) -> f64 {
        (-2.0 * self.fraction().ln()).sqrt() * (std::f64::consts::TAU * self.fraction()).cos()
    }

    /// Draws an element of a slice; `None` if the slice is empty.
    pub fn pick<'a, T>(&mut self, of: &'a [T]) -> Option<&'a T> {
        let at = usize::try_from(self.below(of.len() as u64)).ok()?;
        of.get(at)
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX / 2)
}

/// Mixes the bits of a number, so that similar inputs have unrelated results.
pub fn mix(state: u64) -> u64 {
    let state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ (state >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_one_seed_differ_and_repeat() {
        let seed = SimRng::new(7);
        let draw = |name, number| seed.stream(name, number).next_u64();
        assert_eq!(draw("net", 1), draw("net", 1));
        assert_ne!(draw("net", 1), draw("net", 2));
        assert_ne!(draw("net", 1), draw("disk", 1));
        assert_ne!(draw("net", 1), SimRng::new(8).stream("net", 1).next_u64());
    }

    #[test]
    fn a_chance_in_a_thousand_is_about_that() {
        let mut dice = SimRng::new(3);
        let hits = (0..100_000).filter(|_| dice.chance(250)).count();
        assert!((24_000..26_000).contains(&hits), "{hits}");
    }
}
