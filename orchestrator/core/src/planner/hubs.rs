//! Hubs: viewers who have measured an uplink for many copies of the stream, and have several children.
//!
//! A viewer's uplink becomes known only after it has its place, which is often below weak ones. Each
//! outage or slow second of those would send the hub's whole subtree to the CDN. That costs more than
//! another root, so a hub has a strong parent or none.

use super::Forest;
use super::records::NodeRef;
use super::upload::Upload;

/// The least copies that a hub's uplink carries, and its least children in a tree.
const MIN_COPIES: u64 = 7;
const MIN_CHILDREN: usize = 4;
/// A hub's parent has half of its upload, or carries so many copies.
const ENOUGH_COPIES: u64 = 6;

impl Forest {
    /// Returns the upload that the parent of a hub needs; `None` for other nodes. The CDN's budgets
    /// come first, and a viewer in an office has measured only its LAN.
    pub(super) fn needed_above(&self, node: NodeRef) -> Option<u64> {
        let peer = (self[node].children.len() >= MIN_CHILDREN).then_some(self[node].peer)?;
        self.learned_upload(peer).and_then(Upload::measured_bps)?;
        let (upload, copy) = (self.expected_upload(peer), self.costs(peer).child_bps);
        (upload / MIN_COPIES >= copy && !self.is_in_office(peer) && self.has_cdn_room(node, 0))
            .then(|| (upload / 2).min(copy * ENOUGH_COPIES))
    }

    /// Whether the parent is strong enough for this child. One in the same LAN always is.
    pub(super) fn is_strong_enough(&self, parent: NodeRef, child: NodeRef) -> bool {
        let above = self[parent].peer;
        self.needed_above(child).is_none_or(|needed| {
            self.expected_upload(above) >= needed || self.share_lan(above, self[child].peer)
        })
    }
}
