//! The distributions that an audience is drawn from, each with its source.
//!
//! Values have no units here. The scenario's file defines them, for example seconds for sessions
//! and bit/s for uplinks.

use rand::RngCore;
use rand_distr::{Distribution as _, Exp1, LogNormal, StandardNormal};
use serde::Deserialize;

use espalier_peer_network::SimRng;

/// A distribution and its source.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Published {
    /// The distribution.
    #[serde(flatten)]
    pub shape: Distribution,
    /// Where it was published, or a note that it is an assumption.
    pub source: String,
}

/// A distribution with its parameters.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Distribution {
    /// The logarithm is normally distributed.
    Lognormal {
        /// The mean of the logarithm. The median is `exp(mu)`.
        mu: f64,
        /// The standard deviation of the logarithm.
        sigma: f64,
    },
    /// The exponential distribution, which is memoryless.
    Exponential {
        /// The mean.
        mean: f64,
    },
    /// A constant.
    Constant {
        /// The value of every draw.
        value: f64,
    },
    /// A table of published shares. Between two points, the logarithm is evenly distributed.
    Quantiles {
        /// Shares and values, both ascending: this share of all draws is at most this value. The
        /// first share is 0, the last is 1.
        points: Vec<(f64, f64)>,
    },
    /// Infinite, and therefore longer than any run.
    Forever,
}

/// The part of a distribution between two of its quantiles.
#[derive(Debug, Clone, Copy)]
struct Segment {
    shares: (f64, f64),
    values: (f64, f64),
}

impl Segment {
    fn all(points: &[(f64, f64)]) -> impl Iterator<Item = Self> {
        points
            .windows(2)
            .map(|ends| Self { shares: (ends[0].0, ends[1].0), values: (ends[0].1, ends[1].1) })
    }

    fn share(&self) -> f64 {
        self.shares.1 - self.shares.0
    }

    /// The logarithm of the ratio between the highest and the lowest value.
    fn width(&self) -> f64 {
        (self.values.1 / self.values.0).ln()
    }

    /// The mean of the values in this segment.
    fn mean(&self) -> f64 {
        match self.width() {
            0.0 => self.values.0,
            width => (self.values.1 - self.values.0) / width,
        }
    }
}

/// A session in progress: its age and its remaining time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Ongoing {
    pub(crate) age: f64,
    pub(crate) left: f64,
}

impl Distribution {
    /// Returns what is wrong with the parameters, if anything.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        let positive = |x: f64| x.is_finite() && x > 0.0;
        match *self {
            Self::Quantiles { ref points } => {
                let ascends = |ends: &[(f64, f64)]| ends[0].0 < ends[1].0 && ends[0].1 <= ends[1].1;
                let whole = points.first().is_some_and(|(share, _)| *share == 0.0)
                    && points.last().is_some_and(|(share, _)| *share == 1.0);
                let valid = points.iter().all(|(_, value)| positive(*value))
                    && points.windows(2).all(ascends);
                (!whole || !valid)
                    .then_some("points must ascend, from a share of 0 to 1, with positive values")
            }
            Self::Lognormal { mu, sigma } if !(mu.is_finite() && positive(sigma)) => {
                Some("mu must be a number and sigma a positive one")
            }
            Self::Exponential { mean } if !positive(mean) => Some("mean must be positive"),
            Self::Constant { value } if !(value.is_finite() && value >= 0.0) => {
                Some("value must not be negative")
            }
            Self::Lognormal { .. }
            | Self::Exponential { .. }
            | Self::Constant { .. }
            | Self::Forever => None,
        }
    }

    pub(crate) fn mean(&self) -> f64 {
        match *self {
            Self::Lognormal { mu, sigma } => (mu + sigma * sigma / 2.0).exp(),
            Self::Exponential { mean } => mean,
            Self::Constant { value } => value,
            Self::Quantiles { ref points } => {
                let parts = Segment::all(points).map(|part| part.share() * part.mean());
                parts.sum()
            }
            Self::Forever => f64::INFINITY,
        }
    }

    pub(crate) fn draw(&self, rng: &mut SimRng) -> f64 {
        match *self {
            Self::Lognormal { mu, sigma } => {
                let normal: f64 = StandardNormal.sample(&mut Draws(rng));
                (mu + sigma * normal).exp()
            }
            Self::Exponential { mean } => mean * unit_exponential(rng),
            Self::Constant { value } => value,
            Self::Quantiles { ref points } => {
                let at = unit(rng);
                let part = Segment::all(points).find(|part| at <= part.shares.1);
                part.map_or(0.0, |part| {
                    let along = (at - part.shares.0) / part.share();
                    part.values.0 * (part.width() * along).exp()
                })
            }
            Self::Forever => f64::INFINITY,
        }
    }

    /// Draws a session that is in progress at a random moment of the steady state. Longer sessions
    /// are more likely to be met, and each may be at any point with the same probability. For
    /// infinite sessions, the age is drawn between 0 and `oldest`.
    pub(crate) fn draw_ongoing(&self, rng: &mut SimRng, oldest: f64) -> Ongoing {
        let part = unit(rng);
        let life = match *self {
            // A length-biased lognormal distribution is again lognormal.
            Self::Lognormal { mu, sigma } => LogNormal::new(mu + sigma * sigma, sigma)
                .map_or(0.0, |biased| biased.sample(&mut Draws(rng))),
            Self::Exponential { mean } => {
                let (age, left) = (mean * unit_exponential(rng), mean * unit_exponential(rng));
                return Ongoing { age, left };
            }
            Self::Constant { value } => value,
            Self::Quantiles { ref points } => {
                // Within a segment, the length-biased values are evenly distributed.
                let mut at = unit(rng) * self.mean();
                let part = Segment::all(points).find(|part| {
                    let weight = part.share() * part.mean();
                    at -= weight;
                    at <= 0.0
                });
                part.map_or(0.0, |Segment { values, .. }| {
                    values.0 + (values.1 - values.0) * unit(rng)
                })
            }
            Self::Forever => {
                let age = part * oldest;
                let left = f64::INFINITY;
                return Ongoing { age, left };
            }
        };
        Ongoing { age: part * life, left: (1.0 - part) * life }
    }

    /// Returns the hazard rate at this age: the probability per second that a session ends, if it
    /// has lasted this long.
    pub(crate) fn hazard(&self, age: f64) -> f64 {
        match *self {
            Self::Lognormal { mu, sigma } => {
                let age = age.max(1e-3);
                let z = (age.ln() - mu) / sigma;
                let density =
                    (-z * z / 2.0).exp() / (age * sigma * (2.0 * core::f64::consts::PI).sqrt());
                density / survival(z).max(1e-300)
            }
            Self::Exponential { mean } => 1.0 / mean,
            Self::Quantiles { ref points } => {
                let part = Segment::all(points).find(|part| age < part.values.1);
                part.filter(|part| age >= part.values.0).map_or(0.0, |part| {
                    let per_log = part.share() / part.width();
                    let passed = per_log * (age / part.values.0).ln();
                    per_log / age / (1.0 - part.shares.0 - passed)
                })
            }
            Self::Constant { .. } | Self::Forever => 0.0,
        }
    }
}

/// Returns the upper tail probability of the standard normal distribution.
fn survival(z: f64) -> f64 {
    libm::erfc(z * core::f64::consts::FRAC_1_SQRT_2) / 2.0
}

/// Draws a number between 0 and 1 from the uniform distribution.
pub(crate) fn unit(rng: &mut SimRng) -> f64 {
    let bits = u32::try_from(rng.next_u64() >> 32).unwrap_or(u32::MAX);
    f64::from(bits) / f64::from(u32::MAX)
}

pub(crate) fn unit_exponential(rng: &mut SimRng) -> f64 {
    Exp1.sample(&mut Draws(rng))
}

/// Returns the integer part. Numbers below 0 or above 4 billion become these limits.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the value has been brought into the type's range"
)]
pub(crate) fn truncate(x: f64) -> u32 {
    x.clamp(0.0, 4e9) as u32
}

/// Makes the simulator's random numbers available to the distributions of `rand_distr`.
struct Draws<'a>(&'a mut SimRng);

impl RngCore for Draws<'_> {
    fn next_u32(&mut self) -> u32 {
        u32::try_from(self.0.next_u64() >> 32).unwrap_or(u32::MAX)
    }

    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn fill_bytes(&mut self, to: &mut [u8]) {
        for chunk in to.chunks_mut(8) {
            let bytes = self.0.next_u64().to_le_bytes();
            chunk.copy_from_slice(&bytes[..chunk.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VELOSO: Distribution = Distribution::Lognormal { mu: 5.2355, sigma: 1.5443 };

    fn quantiles() -> Distribution {
        let points = [(0.0, 10.0), (0.3, 100.0), (0.5, 100.0), (1.0, 2000.0)];
        Distribution::Quantiles { points: points.to_vec() }
    }

    #[test]
    fn quantiles_are_drawn_as_often_as_they_say() {
        let mut rng = SimRng::new(4);
        let draws: Vec<f64> = (0..100_000).map(|_| quantiles().draw(&mut rng)).collect();
        let share = |most: f64| {
            let within = draws.iter().filter(|draw| **draw <= most).count();
            f64::from(u32::try_from(within).unwrap()) / 100_000.0
        };
        let halfway = 1000_f64.sqrt();
        for (value, expect) in [(9.9, 0.0), (halfway, 0.15), (100.0, 0.5), (2000.0, 1.0)] {
            let found = share(value);
            assert!((found - expect).abs() < 0.01, "{found} at {value}");
        }
        assert_eq!(quantiles().problem(), None);
        for points in [
            vec![],
            vec![(0.0, 1.0)],
            vec![(0.1, 1.0), (1.0, 2.0)],
            vec![(0.0, 0.0), (1.0, 2.0)],
            vec![(0.0, 3.0), (1.0, 2.0)],
        ] {
            let shape = Distribution::Quantiles { points };
            assert!(shape.problem().is_some(), "{shape:?}");
        }
    }

    #[test]
    fn the_mean_of_many_draws_is_the_mean() {
        let mut rng = SimRng::new(1);
        for shape in [VELOSO, Distribution::Exponential { mean: 30.0 }, quantiles()] {
            let draws = 400_000;
            let sum: f64 = (0..draws).map(|_| shape.draw(&mut rng)).sum();
            let ratio = sum / f64::from(draws) / shape.mean();
            assert!((0.95..1.05).contains(&ratio), "{shape:?}: {ratio}");
        }
        assert!((VELOSO.mean() - 619.0).abs() < 1.0);
    }

    #[test]
    fn the_hazard_is_the_share_that_ends() {
        let mut rng = SimRng::new(2);
        let ages = [10.0, 100.0, 1000.0];
        let shapes = [VELOSO, quantiles()];
        for (shape, age) in shapes.iter().flat_map(|shape| ages.map(|age| (shape, age))) {
            let (mut reached, mut ended) = (0.0, 0.0);
            for _ in 0..2_000_000 {
                let life = shape.draw(&mut rng);
                reached += f64::from(u8::from(life > age));
                ended += f64::from(u8::from(life > age && life < age * 1.05));
            }
            let ratio = ended / reached / (age * 0.05) / shape.hazard(age * 1.025);
            assert!((0.93..1.07).contains(&ratio), "at {age}: {ratio}");
        }
    }

    #[test]
    fn an_ongoing_life_has_as_much_before_as_after_it() {
        let mut rng = SimRng::new(3);
        let draws = 200_000;
        for shape in [VELOSO, quantiles()] {
            let (mut age, mut left) = (0.0, 0.0);
            for _ in 0..draws {
                let life = shape.draw_ongoing(&mut rng, 1.0);
                age += life.age.ln();
                left += life.left.ln();
            }
            assert!(((age - left) / f64::from(draws)).abs() < 0.02);
        }
    }
}
