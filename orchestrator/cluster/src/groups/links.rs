//! Decides which nodes must give up their groups because some links are broken.
//!
//! A node serves viewers only if it is linked to every leader. So the groups move to the node with the most
//! links, and to those with exactly the same ones. Every node ranks the same reports in the same order, so
//! a group never moves in a circle. Two nodes that do not see each other can both seem best, so the shards
//! follow the meta group, which their leaders must reach.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::groups::RaftNodeId;

/// The nodes that should not lead.
#[derive(Debug)]
pub(crate) struct PoorlyLinked {
    /// Nodes notice a crash or a restart at different times, which looks like a broken link for up to this long.
    patience: Duration,
    since: BTreeMap<RaftNodeId, Duration>,
}

impl PoorlyLinked {
    pub(crate) fn new(patience: Duration) -> Self {
        Self { patience, since: BTreeMap::new() }
    }

    /// Takes the sorted links of each node that could lead, and returns those that should not.
    pub(crate) fn update(
        &mut self,
        links: &BTreeMap<RaftNodeId, Vec<RaftNodeId>>,
        is_near_meta: impl Fn(RaftNodeId, &[RaftNodeId]) -> bool,
        now: Duration,
    ) -> BTreeSet<RaftNodeId> {
        let best = links
            .iter()
            .max_by_key(|(node, it)| (is_near_meta(**node, it), it.len(), *it))
            .map(|it| it.1);
        // An older release reports no links, and would hand the groups back.
        let all_report = links.values().all(|it| !it.is_empty());
        let worse = links.iter().filter(|(_, it)| all_report && Some(*it) != best);
        self.since =
            worse.map(|(node, _)| (*node, *self.since.get(node).unwrap_or(&now))).collect();
        self.since
            .iter()
            .filter(|(_, since)| **since + self.patience <= now)
            .map(|it| *it.0)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_best_linked_nodes_lead_once_a_fault_has_lasted() {
        let table: [(&[&[u64]], &[u64]); 4] = [
            (&[&[1, 2], &[1, 2]], &[]),
            (&[&[1, 3], &[2, 3], &[1, 2, 3]], &[1, 2]),
            (&[&[1], &[2, 3], &[2, 3]], &[1]),
            (&[&[1, 3], &[], &[1, 2, 3]], &[]),
        ];
        for (links, expected) in table {
            let links = (1..).zip(links.iter().map(|it| it.to_vec())).collect();
            let mut nodes = PoorlyLinked::new(Duration::from_secs(2));
            let found = [5, 6, 7].map(|it| {
                Vec::from_iter(nodes.update(&links, |_, _| true, Duration::from_secs(it)))
            });
            assert_eq!(found, [&[], &[], expected]);
        }
    }
}
