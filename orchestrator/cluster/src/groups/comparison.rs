//! Decides, from the hashes that the nodes send each other, whether this node's replica of a group
//! differs from the others.
//!
//! Raft keeps replicas equal only if no node forgets what it has stored and no memory is damaged.
//! A replica that differs from another one may continue only if a majority is equal to it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::groups::{GroupId, LogPosition, RaftNodeId};

/// The number of this node's digests that are kept, and how many of them it sends to the others.
const KEPT: usize = 16;
const SENT: usize = 4;
/// The rounds for which a difference waits for the digests of further nodes.
const PATIENCE: u32 = 3;

/// The hash of a replica after an entry of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    /// The entry's position.
    pub at: LogPosition,
    /// The hash.
    pub hash: u64,
}

impl Digest {
    /// Whether two replicas have applied the same entries with the same result; `None` if these
    /// digests do not tell.
    fn agrees_with(&self, other: &Self) -> Option<bool> {
        let (earlier, later) =
            if self.at.index <= other.at.index { (self, other) } else { (other, self) };
        if earlier.at.index == later.at.index {
            return Some(earlier == later);
        }
        // In one log, the terms never fall.
        (earlier.at.term > later.at.term).then_some(false)
    }
}

/// The nodes whose replicas of a group differ from that of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The group.
    pub group: GroupId,
    /// The other nodes.
    pub nodes: Vec<RaftNodeId>,
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = match self.group {
            GroupId::META => "meta".to_owned(),
            GroupId(number) => number.to_string(),
        };
        let nodes: Vec<_> = self.nodes.iter().map(|node| format!("node {node}")).collect();
        let nodes = nodes.join(" and ");
        write!(formatter, "this node's state of shards/{group} differs from that of {nodes}")
    }
}

/// Why a replica must stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// A majority differs from it.
    Outvoted(Difference),
    /// Some replicas differ from it, and no majority is equal to it.
    Disputed(Difference),
}

/// Compares one replica with those of the other nodes.
#[derive(Debug)]
pub struct Comparison {
    group: GroupId,
    /// The oldest first.
    own: VecDeque<Digest>,
    /// The last result for each node.
    agrees: BTreeMap<RaftNodeId, bool>,
    disputed_rounds: u32,
}

impl Comparison {
    /// Begins the comparison for a group.
    #[must_use]
    pub fn new(group: GroupId) -> Self {
        Self { group, own: VecDeque::new(), agrees: BTreeMap::new(), disputed_rounds: 0 }
    }

    /// Whether this node has a digest of this position.
    #[must_use]
    pub fn has(&self, at: LogPosition) -> bool {
        self.own.iter().any(|digest| digest.at == at)
    }

    /// Adds a digest of this node's replica.
    pub fn handle_own(&mut self, digest: Digest) {
        if !self.has(digest.at) {
            self.own.push_back(digest);
        }
        if self.own.len() > KEPT {
            self.own.pop_front();
        }
    }

    /// Returns the digests to send to the other nodes.
    pub fn newest(&self) -> impl Iterator<Item = &Digest> {
        self.own.iter().skip(self.own.len().saturating_sub(SENT))
    }

    /// Compares the digests that another node has sent.
    pub fn handle_other(&mut self, node: RaftNodeId, digests: impl Iterator<Item = Digest>) {
        let own = &self.own;
        let results =
            digests.flat_map(|theirs| own.iter().filter_map(move |own| own.agrees_with(&theirs)));
        if let Some(agrees) = results.min() {
            self.agrees.insert(node, agrees);
        }
    }

    /// Ends a round. `voters` include this node, unless it is still joining.
    pub fn poll_verdict(
        &mut self,
        me: RaftNodeId,
        voters: &BTreeSet<RaftNodeId>,
    ) -> Option<Verdict> {
        let result =
            |node: &RaftNodeId| if *node == me { Some(&true) } else { self.agrees.get(node) };
        let those =
            |wanted| voters.iter().copied().filter(move |node| result(node) == Some(&wanted));
        let (equal, nodes) = (those(true).count(), those(false).collect::<Vec<_>>());
        let is_majority = |count: usize| 2 * count > voters.len();
        if nodes.is_empty() || is_majority(equal) {
            self.disputed_rounds = 0;
            return None;
        }
        self.disputed_rounds += 1;
        let difference = Difference { group: self.group, nodes };
        match is_majority(difference.nodes.len()) {
            true => Some(Verdict::Outvoted(difference)),
            false => (self.disputed_rounds > PATIENCE).then_some(Verdict::Disputed(difference)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest((term, index, hash): (u64, u64, u64)) -> Digest {
        Digest { at: LogPosition { term, index }, hash }
    }

    /// Returns the first verdict about node 1 of three, whose hash at index 8 of term 2 is 7.
    fn verdict(others: &[(u64, u64, u64)]) -> Option<Verdict> {
        let mut comparison = Comparison::new(GroupId(5));
        comparison.handle_own(digest((2, 8, 7)));
        for (node, theirs) in (2..).zip(others) {
            comparison.handle_other(node, [digest(*theirs)].into_iter());
        }
        (0..10).find_map(|_| comparison.poll_verdict(1, &[1, 2, 3].into()))
    }

    #[test]
    fn a_replica_that_differs_continues_only_with_a_majority() {
        let from = |nodes: &[u64]| Difference { group: GroupId(5), nodes: nodes.to_vec() };
        let (same, other) = ((2, 8, 7), (2, 8, 9));
        assert_eq!(verdict(&[]), None);
        assert_eq!(verdict(&[same, other]), None);
        assert_eq!(verdict(&[(1, 4, 1), (3, 9, 1)]), None, "behind and ahead");
        assert_eq!(verdict(&[other, other]), Some(Verdict::Outvoted(from(&[2, 3]))));
        for conflicting in [other, (3, 8, 7), (3, 6, 1), (1, 9, 1)] {
            assert_eq!(verdict(&[conflicting]), Some(Verdict::Disputed(from(&[2]))));
        }
    }

    #[test]
    fn a_difference_waits_for_the_third_node() {
        let (mut comparison, voters) = (Comparison::new(GroupId::META), [1, 2, 3].into());
        comparison.handle_own(digest((2, 8, 7)));
        comparison.handle_other(2, [digest((2, 8, 9))].into_iter());
        assert_eq!(comparison.poll_verdict(1, &voters), None);
        comparison.handle_other(3, [digest((2, 8, 7))].into_iter());
        assert_eq!((0..10).find_map(|_| comparison.poll_verdict(1, &voters)), None);
    }
}
