//! Converts a node to the edge that an entry records.

use super::Forest;
use super::node::{NodeRef, NodeSource};
use crate::state::Edge;

impl Forest {
    /// Returns the node's edge as the next entry would record it; `None` if the node has no source.
    pub(crate) fn edge_of(&self, node: NodeRef) -> Option<Edge> {
        let record = self.node(node);
        let source = self.source_at(record.source())?;
        let former = self.former(node);
        let held = self.holds.get(&node).copied();
        let before = self.decided(node);
        Some(Edge {
            source,
            moving_from: former.and_then(|former| self.source_at(former.source)),
            evicted: former.is_some_and(|former| former.evicted),
            successor: record.successor.get().map(|successor| self.id_of(successor)),
            has_data: record.has_data(),
            deadline: self.deadline(node),
            // An expired hold is gone from `holds`. The record keeps its old value, so that expiry
            // alone changes no record.
            hold_until: held.or(before.map(|before| before.hold_until)).unwrap_or_default(),
            root_since: match record.source() {
                NodeSource::Cdn => self.root_since.get(&node).copied().unwrap_or_default(),
                NodeSource::Parent(_) | NodeSource::None => 0,
            },
        })
    }
}
