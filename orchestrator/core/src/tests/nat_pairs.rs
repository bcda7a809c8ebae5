//! What the planner learns about pairs of NATs from the outcomes of links.

use core::time::Duration;
use std::collections::BTreeMap;

use NatClass::{NoUdp, Open, PortRestricted, Symmetric, Unknown};
use proptest::prelude::*;

use crate::planner::nats::{MAX, NatPairs, passes};
use crate::state::{NatGroup, NatRecord};
use crate::{NatClass, PeerId};

fn group(class: NatClass, asn: u32) -> NatGroup {
    NatGroup { class, asn }
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Observes these outcomes, each between two new peers.
fn observe(pairs: &mut NatPairs, here: NatGroup, there: NatGroup, outcomes: &[bool], first: u64) {
    for (number, worked) in (first..).zip(outcomes) {
        let (one, other) = (PeerId(2 * number), PeerId(2 * number + 1));
        pairs.observe((one, here), (other, there), *worked, Duration::ZERO);
    }
}

#[test]
fn nat_classes_determine_whether_links_can_work() {
    for (one, other, expect) in [
        (Open, Symmetric, true),
        (PortRestricted, PortRestricted, true),
        (PortRestricted, Symmetric, false),
        (Symmetric, Symmetric, false),
        (Unknown, Symmetric, true),
        (NoUdp, Open, false),
    ] {
        assert_eq!(passes(one, other), expect, "{one:?} {other:?}");
        assert_eq!(passes(other, one), expect, "{other:?} {one:?}");
    }
}

#[test]
fn links_that_fail_repeatedly_are_refused_between_these_networks_only() {
    let mut pairs = NatPairs::default();
    let (here, there) = (group(Open, 1), group(PortRestricted, 2));
    observe(&mut pairs, here, there, &[false; 11], 0);
    assert!(pairs.pairs(here, there), "eleven peers are not enough");
    observe(&mut pairs, here, there, &[false], 100);
    assert!(!pairs.pairs(here, there) && !pairs.pairs(there, here));
    assert!(pairs.pairs(here, group(PortRestricted, 3)));
    assert!(pairs.pairs(here, group(Open, 2)));
    observe(&mut pairs, here, there, &[true; 3], 200);
    assert!(!pairs.pairs(here, there));
    observe(&mut pairs, here, there, &[true], 300);
    assert!(pairs.pairs(here, there), "it works again");
}

#[test]
fn groups_whose_links_work_are_paired_whatever_their_classes() {
    let mut pairs = NatPairs::default();
    let (here, there) = (group(Symmetric, 1), group(PortRestricted, 2));
    assert!(!pairs.pairs(here, there));
    observe(&mut pairs, here, there, &[true; 4], 0);
    assert!(pairs.pairs(here, there));
    assert!(!pairs.pairs(group(Symmetric, 2), there) && !pairs.pairs(group(Symmetric, 0), there));
    observe(&mut pairs, here, there, &[false; 15], 100);
    assert!(!pairs.pairs(here, there));
}

#[test]
fn outcomes_that_match_the_classes_are_not_stored() {
    let mut pairs = NatPairs::default();
    let (here, there) = (group(Open, 1), group(Open, 2));
    observe(&mut pairs, here, there, &[true; 100], 0);
    assert!(!pairs.has_changed());
    observe(&mut pairs, here, there, &[false], 200);
    assert_eq!(pairs.iter().count(), 1);
    observe(&mut pairs, here, there, &[true; 16], 300);
    assert_eq!(pairs.iter().count(), 0);
    let forgotten = NatRecord { one: here, other: there, seen: None };
    assert_eq!(pairs.take_changed(), [forgotten]);
}

#[test]
fn a_refused_pair_is_tried_less_often_each_time_and_never_without_udp() {
    let mut pairs = NatPairs::default();
    let (here, there) = (group(Symmetric, 1), group(Symmetric, 1));
    let mut tried = 0;
    for second in 0..7200 {
        if pairs.is_due(here, there, at(second)) {
            pairs.tries(here, there, at(second));
            assert!(!pairs.is_due(here, there, at(second + 1)));
            let (one, other) = (PeerId(2 * second), PeerId(2 * second + 1));
            pairs.observe((one, here), (other, there), false, at(second));
            tried += 1;
        }
    }
    assert_eq!(tried, 9);
    assert!(!pairs.is_due(group(NoUdp, 1), group(Open, 1), at(7200)));
}

#[test]
fn the_number_of_pairs_is_limited_and_the_newest_stay() {
    let mut pairs = NatPairs::default();
    let most = u32::try_from(MAX).unwrap();
    for asn in 0..=most {
        observe(&mut pairs, group(Open, asn), group(Open, asn), &[false], 0);
        pairs.take_changed();
    }
    assert_eq!(pairs.iter().count(), MAX);
    assert!(pairs.seen((group(Open, 0), group(Open, 0))).is_none());
    assert!(pairs.seen((group(Open, most), group(Open, most))).is_some());
}

proptest! {
    /// Lying peers may report anything, as often as they like.
    #[test]
    fn a_few_false_reports_do_not_refuse_a_pair(
        events in prop::collection::vec((any::<bool>(), 0_u64..11, 0_u64..500), 0..600),
    ) {
        let mut pairs = NatPairs::default();
        let (here, there) = (group(Open, 1), group(PortRestricted, 1));
        for (lies, liar, other) in events {
            // Links between honest peers always work.
            let (one, worked) = if lies { (liar, false) } else { (1000 + other, true) };
            let other = PeerId(10_000 + other);
            pairs.observe((PeerId(one), here), (other, there), worked, Duration::ZERO);
            prop_assert!(pairs.pairs(here, there));
        }
    }

    /// The log is complete: a table that is restored from it equals the one that wrote it.
    #[test]
    fn a_table_that_is_restored_from_the_log_is_the_same(
        events in prop::collection::vec((0_u8..5, 0_u8..5, 0_u32..3, any::<bool>(), any::<bool>()), 0..400),
    ) {
        let classes = [Unknown, Open, PortRestricted, Symmetric, NoUdp];
        let mut pairs = NatPairs::default();
        let mut log = BTreeMap::new();
        for (number, (one, other, asn, worked, says)) in (0_u64..).zip(events) {
            let here = group(classes[usize::from(one)], asn);
            let there = group(classes[usize::from(other)], 0);
            observe(&mut pairs, here, there, &[worked], number);
            if says {
                for record in pairs.take_changed() {
                    let groups = (record.one, record.other);
                    match record.seen {
                        Some(seen) => drop(log.insert(groups, seen)),
                        None => drop(log.remove(&groups)),
                    }
                }
                let again = NatPairs::restore(log.iter().map(|(groups, seen)| (*groups, *seen)), at(9));
                prop_assert_eq!(again.pairs(here, there), pairs.pairs(here, there));
                prop_assert!(again.iter().eq(pairs.iter()));
            }
        }
    }
}
