//! Theoretical bounds that no planner can beat, computed from the current audience. An upload slot
//! is the capacity to serve one child.
//!
//! - **Roots**: with N viewers and S upload slots, the CDN must feed at least N − S viewers, and at
//!   least the target number. If NATs restrict who can connect, the same holds for every set of NAT
//!   classes that only some peers can serve.
//! - **Depth**: with R roots, at most F₁ = R viewers have depth 1, and at most F_{d+1} = R + C(F_d)
//!   have a depth of at most d + 1. C(n) is the number of upload slots of the n peers that have
//!   most. The mean depth is therefore at least Σ_{d≥0} (N − min(N, F_d)) / N.
//! - **Interruptions**: each viewer except the roots needs an upload slot, and is interrupted when
//!   the peer that offers it leaves. The bound uses the N − R upload slots with the lowest hazards.
//!   A viewer at depth d ≥ 3 also depends on d − 2 other peers, whose hazard is at least the lowest
//!   of all.

use super::distribution::truncate;

/// The bounds on depth.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Depths {
    /// The least possible mean depth.
    pub(crate) mean: f64,
    /// For each depth from 0 on, the maximum number of viewers that have at most this depth.
    pub(crate) reach: Vec<f64>,
}

/// Computes the bounds on depth for viewers with these numbers of upload slots.
pub(crate) fn depths(roots: u32, capacities: impl Iterator<Item = u32>) -> Depths {
    let mut capacities: Vec<u32> = capacities.collect();
    capacities.sort_unstable();
    let strongest = |many| capacities.iter().rev().take(truncate(many) as usize).sum::<u32>();
    let n = capacities.len() as f64;
    let mut reach = vec![0.0];
    let mut at = f64::from(roots).min(n);
    let mut sum = n;
    while at < n {
        reach.push(at);
        sum += n - at;
        let next = (f64::from(roots) + f64::from(strongest(at))).min(n);
        // There are too few upload slots for the remaining viewers. The bound on roots shows this.
        if next <= at {
            break;
        }
        at = next;
    }
    reach.push(at);
    Depths { mean: if n > 0.0 { sum / n } else { 0.0 }, reach }
}

/// Returns the least possible number of roots for `n` viewers with this number of upload slots.
pub(crate) fn roots(n: u32, slots: u64, target: u32) -> u32 {
    let missing = u64::from(n).saturating_sub(slots);
    u32::try_from(missing).unwrap_or(u32::MAX).max(target.min(n))
}

/// Returns the least possible number of roots if NAT classes restrict who can connect. `classes`
/// are open, port-restricted, symmetric and without UDP, each with its viewers and upload slots.
/// Each set of classes that only some others can serve gives a bound, and the largest one counts.
/// Without `strict`, any two peers with UDP may connect.
pub(crate) fn roots_behind_nats(classes: &[(u32, u64); 4], strict: bool, target: u32) -> u32 {
    let [open, restricted, symmetric, none] = *classes;
    let limited = symmetric.0 + restricted.0;
    let able = limited + open.0;
    let mut most = roots(able, open.1 + restricted.1 + symmetric.1, 0);
    if strict {
        most = most.max(roots(symmetric.0, open.1, 0));
        most = most.max(roots(limited, open.1 + restricted.1, 0));
    }
    (none.0 + most).max(target.min(able + none.0))
}

/// Returns the least possible number of interruptions per viewer and second. `hazards` has an entry
/// for each upload slot: the probability per second that its peer leaves. `places` and `roots` count
/// each viewer once for each stripe.
pub(crate) fn interruptions(
    mut hazards: Vec<f64>,
    viewers: u32,
    places: u32,
    roots: u32,
    depths: &Depths,
) -> f64 {
    hazards.sort_unstable_by(f64::total_cmp);
    let parents: f64 = hazards.iter().take(places.saturating_sub(roots) as usize).sum();
    let deeper: f64 = depths.reach.iter().skip(2).map(|reach| f64::from(viewers) - reach).sum();
    let above = hazards.first().map_or(0.0, |least| least * deeper);
    parents / f64::from(places.max(1)) + above / f64::from(viewers.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the lowest cost of all trees of these peers that have this number of roots. A root
    /// has no parent.
    fn best(capacities: &[u32], roots: u32, cost: &dyn Fn(&[Option<usize>]) -> f64) -> Option<f64> {
        let mut parents = vec![None; capacities.len()];
        let mut best = None;
        search(0, &mut parents, capacities, roots, cost, &mut best);
        best
    }

    fn search(
        at: usize,
        parents: &mut Vec<Option<usize>>,
        capacities: &[u32],
        roots: u32,
        cost: &dyn Fn(&[Option<usize>]) -> f64,
        best: &mut Option<f64>,
    ) {
        if at == parents.len() {
            let fed = parents.iter().filter(|parent| parent.is_none()).count();
            if fed == roots as usize && (0..at).all(|peer| depth(peer, parents).is_some()) {
                let cost = cost(parents);
                if best.is_none_or(|best| cost < best) {
                    *best = Some(cost);
                }
            }
            return;
        }
        parents[at] = None;
        search(at + 1, parents, capacities, roots, cost, best);
        for parent in 0..capacities.len() {
            let children = parents[..at].iter().filter(|of| **of == Some(parent)).count();
            if parent != at && children < capacities[parent] as usize {
                parents[at] = Some(parent);
                search(at + 1, parents, capacities, roots, cost, best);
                parents[at] = None;
            }
        }
    }

    fn depth(peer: usize, parents: &[Option<usize>]) -> Option<u32> {
        let mut at = peer;
        for depth in 1..=u32::try_from(parents.len()).unwrap() {
            match parents[at] {
                None => return Some(depth),
                Some(parent) => at = parent,
            }
        }
        None
    }

    fn ancestors(peer: usize, parents: &[Option<usize>]) -> Vec<usize> {
        core::iter::successors(parents[peer], |at| parents[*at]).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(60))]

        #[test]
        fn the_bound_of_the_mean_depth_is_the_best_tree_s(
            capacities in proptest::collection::vec(0_u32..4, 1..6),
            roots in 1_u32..3,
        ) {
            let n = u32::try_from(capacities.len()).unwrap();
            let bound = depths(roots, capacities.iter().copied());
            let mean = |parents: &[Option<usize>]| {
                let sum: u32 = (0..parents.len()).map(|peer| depth(peer, parents).unwrap()).sum();
                f64::from(sum) / f64::from(n)
            };
            if let Some(best) = best(&capacities, roots.min(n), &mean) {
                prop_assert!((best - bound.mean).abs() < 1e-9, "{best} {bound:?}");
            }
        }

        #[test]
        fn no_tree_has_fewer_roots(capacities in proptest::collection::vec(0_u32..3, 1..6)) {
            let n = u32::try_from(capacities.len()).unwrap();
            let bound = roots(n, capacities.iter().sum::<u32>().into(), 1);
            for fewer in 0..bound {
                prop_assert_eq!(best(&capacities, fewer, &|_| 0.0), None);
            }
            prop_assert!(best(&capacities, bound, &|_| 0.0).is_some());
        }

        #[test]
        fn no_tree_is_interrupted_less(
            peers in proptest::collection::vec((0_u32..4, 1_u32..50), 1..6),
            roots in 1_u32..3,
        ) {
            let capacities: Vec<_> = peers.iter().map(|(capacity, _)| *capacity).collect();
            let hazard = |peer: usize| f64::from(peers[peer].1) / 1e4;
            let n = u32::try_from(peers.len()).unwrap();
            let hazards = (0..peers.len()).flat_map(|peer| vec![hazard(peer); capacities[peer] as usize]);
            let depths = depths(roots, capacities.iter().copied());
            let bound = interruptions(hazards.collect(), n, n, roots, &depths);
            let rate = |parents: &[Option<usize>]| {
                let of = |peer| ancestors(peer, parents).into_iter().map(hazard).sum::<f64>();
                (0..parents.len()).map(of).sum::<f64>() / f64::from(n)
            };
            if let Some(best) = best(&capacities, roots.min(n), &rate) {
                prop_assert!(bound <= best + 1e-12, "{bound} {best}");
            }
        }

        #[test]
        fn no_pairing_behind_nats_has_fewer_roots(
            classes in proptest::collection::vec((0_u32..5, 0_u64..6), 4),
        ) {
            use super::super::network::could_connect;
            use espalier_orchestrator_core::NatClass::{NoUdp, Open, PortRestricted, Symmetric};
            let all = [Open, PortRestricted, Symmetric, NoUdp];
            let classes: [(u32, u64); 4] = classes.try_into().unwrap();
            let viewers: Vec<_> = (0..4)
                .flat_map(|class| core::iter::repeat_n(class, classes[class].0 as usize))
                .collect();
            let slots: Vec<_> = (0..4)
                .flat_map(|class| core::iter::repeat_n(class, usize::try_from(classes[class].1).unwrap()))
                .collect();
            // Finds a maximum matching of viewers and upload slots with augmenting paths.
            let mut taken: Vec<Option<usize>> = vec![None; slots.len()];
            let mut fed = 0_u32;
            for viewer in 0..viewers.len() {
                let mut seen = vec![false; slots.len()];
                fed += u32::from(augment(viewer, &mut seen, &mut taken, &|viewer, slot| {
                    could_connect(all[viewers[viewer]], all[slots[slot]])
                }));
            }
            let n = u32::try_from(viewers.len()).unwrap();
            prop_assert_eq!(roots_behind_nats(&classes, true, 0), n - fed);
        }
    }

    fn augment(
        viewer: usize,
        seen: &mut Vec<bool>,
        taken: &mut Vec<Option<usize>>,
        fits: &dyn Fn(usize, usize) -> bool,
    ) -> bool {
        for slot in 0..taken.len() {
            if seen[slot] || !fits(viewer, slot) {
                continue;
            }
            seen[slot] = true;
            let before = taken[slot];
            if before.is_none_or(|other| augment(other, seen, taken, fits)) {
                taken[slot] = Some(viewer);
                return true;
            }
        }
        false
    }

    #[test]
    fn the_prototype_s_audience_has_its_bound() {
        // With 1,000 roots and 2 upload slots for each peer, the numbers are 1,000, 3,000, 7,000, …
        let depths = depths(1_000, core::iter::repeat_n(2, 10_000));
        assert_eq!(depths.reach, [0.0, 1_000.0, 3_000.0, 7_000.0, 10_000.0]);
    }
}
