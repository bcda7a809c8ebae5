//! Compares the clocks of the nodes. Raft does not depend on them, but the lifetimes of tokens and
//! of forwarded calls do.

use std::time::UNIX_EPOCH;

use crate::cluster_network::ClusterNetwork;
use crate::groups::RaftNodeId;
use crate::handle::ClusterHandle;

/// Returns the time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> i64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

impl<N: ClusterNetwork> ClusterHandle<N> {
    /// Returns how many seconds a node's clock is ahead of the median of all reachable nodes.
    /// Negative if it is behind, and 0 if it is unknown.
    #[must_use]
    pub fn clock_error(&self, node: RaftNodeId) -> i64 {
        let neighbours = self.neighbours.borrow();
        let reachable = neighbours.iter().filter(|(_, it)| it.reachable);
        let others = reachable.filter_map(|(id, it)| Some((*id, it.status.clock_ahead_s?)));
        let all: Vec<_> = others.chain([(self.identity.node, 0)]).collect();
        let ahead = all.iter().find(|(id, _)| *id == node);
        ahead.map_or(0, |(_, ahead)| ahead - median(all.iter().map(|(_, ahead)| *ahead).collect()))
    }
}

/// Of two values in the middle, the one that is nearer to this node's clock counts.
fn median(mut values: Vec<i64>) -> i64 {
    values.sort_unstable();
    let middle = [(values.len() - 1) / 2, values.len() / 2].map(|at| values[at]);
    std::cmp::min_by_key(middle[0], middle[1], |value| value.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_majority_has_the_right_time() {
        assert_eq!(median(vec![0]), 0);
        assert_eq!(median(vec![600, 0]), 0);
        assert_eq!(median(vec![0, 600, 0]), 0);
        assert_eq!(median(vec![-600, 0, -601]), -600);
    }
}
