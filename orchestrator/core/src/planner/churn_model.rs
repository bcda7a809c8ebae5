//! A model of how likely viewers of a cell are to leave, by how long they have been there.
//!
//! When a viewer leaves, it is compared with another viewer who is present at that moment. For each
//! age, the model counts the viewers who left and those who stayed. Their ratio tells how much
//! sooner than the average a viewer of that age leaves. The model assumes no distribution. It can
//! learn that newcomers stay and all viewers leave at the end of a match, and also that most
//! viewers leave within seconds. Until there are enough observations of an age, a prior dominates:
//! the chance to leave falls with the time that the viewer has been there.
//!
//! Old observations fade: all counts are halved when one reaches its limit.

use crate::state::{AGES, AgeBand, ChurnModel};

/// The weight of the prior, in observations.
const PRIOR_WEIGHT: u64 = 64;
/// The value 1 in the fixed-point fractions of this module.
const ONE: u64 = 1 << 10;

impl ChurnModel {
    /// Records that a viewer of age `leaver` left while one of age `other` was present. Ages are in
    /// tenths of a second.
    pub(crate) fn observe(&mut self, leaver: u32, other: u32) {
        self.0[band(leaver)].left += 1;
        self.0[band(other)].stayed += 1;
        let full = |seen: &AgeBand| seen.left.max(seen.stayed) == u16::MAX;
        if self.0.iter().any(full) {
            for seen in &mut self.0 {
                seen.left /= 2;
                seen.stayed /= 2;
            }
        }
    }

    /// Returns how likely a viewer of this age is to stay, as a fraction of 2^20. `mean` is the
    /// audience's mean age; both are in tenths of a second.
    pub(crate) fn maturity(&self, age: u32, mean: u64) -> u64 {
        let seen = self.0[band(age)];
        // How soon a viewer of this age leaves, relative to the average. The prior is 1 at a
        // quarter of the mean age.
        let usual = (mean / 4 * ONE / (u64::from(age) + 1)).min(64 * ONE);
        let left = u64::from(seen.left) * ONE * 4 / 3;
        let departure_rate =
            (left + PRIOR_WEIGHT * usual) / (u64::from(seen.stayed) + PRIOR_WEIGHT);
        let share = ONE * ONE / (ONE + departure_rate);
        share * share
    }
}

fn band(tenths: u32) -> usize {
    let seconds = u64::from(tenths / 10).max(1);
    // Squaring doubles the logarithm, which gives two bands for each doubling.
    let doublings = (seconds * seconds).ilog2();
    usize::try_from(doublings).unwrap_or(AGES).min(AGES - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEAN: u64 = 36_000;

    #[test]
    fn without_observations_older_viewers_are_more_likely_to_stay() {
        let churn = ChurnModel::default();
        let sure = |age| churn.maturity(age, MEAN);
        let ages = [300, 1_000, 9_000, 36_000, 400_000];
        assert!(ages.windows(2).all(|two| sure(two[0]) < sure(two[1])));
        assert!(sure(u32::MAX) <= 1 << 20);
        assert_eq!(churn.maturity(0, 0), 1 << 20, "the first of all");
    }

    #[test]
    fn observations_outweigh_the_prior() {
        let mut churn = ChurnModel::default();
        // Viewers who came an hour ago leave; viewers who came a minute ago stay.
        for _ in 0..100_000 {
            churn.observe(36_000, 600);
        }
        assert!(churn.maturity(600, MEAN) > 4 * churn.maturity(36_000, MEAN));
    }
}
