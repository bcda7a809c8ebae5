//! Distributes the leaders of the groups evenly over the nodes that may lead.
//!
//! Every node computes the same plan from its own view, and performs only the moves of its own
//! leaders. Different views can cause an unnecessary move, but never a conflict. For balance alone,
//! a leader moves only if its node leads at least two groups more than the target. So the balance
//! returns after a restart, but small differences cause no moves.

use std::collections::{BTreeMap, BTreeSet};

use crate::groups::{GroupId, GroupStatus, RaftNodeId};

/// A voter may take over a group if it lacks at most this many entries.
pub const CAUGHT_UP: u64 = 64;

/// The leader of a group and its possible successors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedGroup {
    /// The group.
    pub group: GroupId,
    /// The current leader.
    pub leader: RaftNodeId,
    /// The voters that hold (nearly) the whole log and could take over immediately.
    pub caught_up: BTreeSet<RaftNodeId>,
}

/// Returns the groups that have a leader. Only a leader knows which voters have caught up, so
/// `elsewhere` answers that for the groups that other nodes than `me` lead.
#[must_use]
pub fn led_groups(
    me: RaftNodeId,
    groups: &[GroupStatus],
    elsewhere: impl Fn(&GroupStatus) -> BTreeSet<RaftNodeId>,
) -> Vec<LedGroup> {
    let led = groups.iter().filter_map(|status| {
        let leader = status.leader?;
        let caught_up = match leader == me {
            true => status.caught_up(CAUGHT_UP),
            false => elsewhere(status),
        };
        Some(LedGroup { group: status.group, leader, caught_up })
    });
    led.collect()
}

/// A transfer of a group's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The group.
    pub group: GroupId,
    /// The current leader.
    pub from: RaftNodeId,
    /// The next leader.
    pub to: RaftNodeId,
}

/// Plans the moves that restore the balance, at most `limit` of them. `eligible` contains the nodes
/// that may lead: those that are alive and not being drained. Leaders on other nodes move first.
#[must_use]
pub fn plan_moves(groups: &[LedGroup], eligible: &BTreeSet<RaftNodeId>, limit: usize) -> Vec<Move> {
    let mut groups = groups.to_vec();
    groups.sort_by_key(|led| led.group);
    let mut load: BTreeMap<RaftNodeId, usize> = eligible.iter().map(|node| (*node, 0)).collect();
    for led in &groups {
        load.entry(led.leader).and_modify(|count| *count += 1);
    }
    let mut moves = Vec::new();
    while moves.len() < limit {
        let Some((at, to)) =
            evacuation(&groups, eligible, &load).or_else(|| levelling(&groups, &load))
        else {
            break;
        };
        let from = groups[at].leader;
        moves.push(Move { group: groups[at].group, from, to });
        groups[at].leader = to;
        load.entry(from).and_modify(|count| *count -= 1);
        load.entry(to).and_modify(|count| *count += 1);
    }
    moves
}

/// Finds a group whose leader may not lead, and the least loaded node that could take over.
fn evacuation(
    groups: &[LedGroup],
    eligible: &BTreeSet<RaftNodeId>,
    load: &BTreeMap<RaftNodeId, usize>,
) -> Option<(usize, RaftNodeId)> {
    let mut leaving = groups.iter().enumerate().filter(|(_, led)| !eligible.contains(&led.leader));
    leaving.find_map(|(at, led)| Some((at, emptiest(&led.caught_up, load)?)))
}

/// Finds a group on a heavily loaded node, and a successor that leads at least two groups fewer.
fn levelling(
    groups: &[LedGroup],
    load: &BTreeMap<RaftNodeId, usize>,
) -> Option<(usize, RaftNodeId)> {
    let mut donors: Vec<(usize, RaftNodeId)> =
        load.iter().map(|(node, count)| (*count, *node)).collect();
    donors.sort_by_key(|(count, node)| (std::cmp::Reverse(*count), *node));
    donors.into_iter().find_map(|(count, donor)| {
        let mut own = groups.iter().enumerate().filter(|(_, led)| led.leader == donor);
        own.find_map(|(at, led)| {
            let to = emptiest(&led.caught_up, load)?;
            (load[&to] + 2 <= count).then_some((at, to))
        })
    })
}

fn emptiest(
    candidates: &BTreeSet<RaftNodeId>,
    load: &BTreeMap<RaftNodeId, usize>,
) -> Option<RaftNodeId> {
    candidates.iter().filter_map(|node| Some((load.get(node)?, *node))).min().map(|(_, node)| node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn led(group: u32, leader: RaftNodeId, caught_up: &[RaftNodeId]) -> LedGroup {
        LedGroup { group: GroupId(group), leader, caught_up: caught_up.iter().copied().collect() }
    }

    fn nodes(ids: &[RaftNodeId]) -> BTreeSet<RaftNodeId> {
        ids.iter().copied().collect()
    }

    #[test]
    fn a_difference_of_one_moves_no_leadership() {
        let groups = [led(0, 1, &[1, 2, 3]), led(1, 1, &[1, 2, 3]), led(2, 2, &[1, 2, 3])];
        assert_eq!(plan_moves(&groups, &nodes(&[1, 2]), 8), vec![]);
    }

    #[test]
    fn a_drained_node_transfers_all_its_leaderships() {
        let groups = [led(0, 1, &[1, 2, 3]), led(1, 1, &[1, 2, 3]), led(2, 2, &[1, 2, 3])];
        let moves = plan_moves(&groups, &nodes(&[2, 3]), 8);
        assert_eq!(
            moves,
            vec![
                Move { group: GroupId(0), from: 1, to: 3 },
                Move { group: GroupId(1), from: 1, to: 2 }
            ]
        );
    }

    #[test]
    fn a_node_that_is_behind_gets_no_leadership() {
        let groups = [led(0, 1, &[1]), led(1, 1, &[1]), led(2, 1, &[1])];
        assert_eq!(plan_moves(&groups, &nodes(&[1, 2, 3]), 8), vec![]);
        assert_eq!(plan_moves(&groups, &nodes(&[2, 3]), 8), vec![]);
    }

    #[test]
    fn the_number_of_transfers_in_one_round_is_limited() {
        let groups: Vec<_> = (0..17).map(|group| led(group, 1, &[1, 2, 3])).collect();
        assert_eq!(plan_moves(&groups, &nodes(&[1, 2, 3]), 2).len(), 2);
    }

    proptest! {
        #[test]
        fn leaderships_end_balanced_and_stay_so(leaders in proptest::collection::vec(1_u64..=5, 1..40)) {
            let all = nodes(&[1, 2, 3, 4, 5]);
            let mut groups: Vec<_> = (0_u32..)
                .zip(&leaders)
                .map(|(group, leader)| led(group, *leader, &[1, 2, 3, 4, 5]))
                .collect();
            for step in plan_moves(&groups, &all, usize::MAX) {
                let group = groups.iter_mut().find(|led| led.group == step.group).unwrap();
                prop_assert_eq!(group.leader, step.from);
                group.leader = step.to;
            }
            let counts: Vec<_> = all
                .iter()
                .map(|node| groups.iter().filter(|led| led.leader == *node).count())
                .collect();
            prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1);
            prop_assert_eq!(plan_moves(&groups, &all, usize::MAX), vec![]);
        }
    }
}
