//! The addresses of the nodes, as this node knows them.
//!
//! The membership of each group also contains addresses, but it changes one step at a time and only
//! while the group has a leader. So every new connection looks the address up here, and does not
//! reuse one from a group.

use std::collections::BTreeMap;

use espalier_orchestrator_core::NodeId;
use espalier_orchestrator_core::state::{MetaOp, MetaState, NodeAddresses, NodePhase};

use crate::groups::reconcile::info;
use crate::groups::{GroupStatus, Leadership, RaftNodeId};

/// The known addresses of the other nodes.
#[derive(Debug, Clone, Default)]
pub struct AddressBook {
    /// The addresses that the cluster has recorded.
    known: BTreeMap<RaftNodeId, String>,
    /// Newer addresses that nodes have reported themselves. The cluster can record them only while
    /// a leader reaches a majority, and the leader may need exactly these addresses for that.
    learned: BTreeMap<RaftNodeId, String>,
    /// The address that each node had before it reported another.
    former: BTreeMap<RaftNodeId, String>,
}

impl AddressBook {
    /// Replaces the recorded addresses. A node's own report is dropped if the cluster records a new
    /// address. Its former one does not count, because the request of an ended process can be committed late.
    pub fn follow(&mut self, nodes: BTreeMap<RaftNodeId, String>) {
        self.former.retain(|node, _| nodes.contains_key(node));
        self.learned.retain(|node, own| {
            let recorded = nodes.get(node);
            recorded == self.known.get(node)
                || recorded.is_some_and(|it| it == own || Some(it) == self.former.get(node))
        });
        self.known = nodes;
    }

    /// Records an address that a node has reported. An empty address is ignored.
    pub fn learn(&mut self, node: RaftNodeId, address: String) {
        if !address.is_empty() {
            let former = self.of(node).filter(|it| *it != address).map(str::to_owned);
            self.former.extend(former.map(|it| (node, it)));
            self.learned.insert(node, address);
        }
    }

    /// Returns a node's current address, if it is known.
    #[must_use]
    pub fn of(&self, node: RaftNodeId) -> Option<&str> {
        let address = self.learned.get(&node).or_else(|| self.known.get(&node));
        address.map(String::as_str).filter(|it| !it.is_empty())
    }

    /// Returns all nodes with the addresses that the cluster has recorded.
    #[must_use]
    pub fn known(&self) -> &BTreeMap<RaftNodeId, String> {
        &self.known
    }
}

/// Returns all nodes that a group or the cluster's state contains, with the addresses at which
/// other nodes reach them. The cluster's state takes precedence over the groups' memberships,
/// because it holds what the nodes reported last.
#[must_use]
pub fn addresses(
    founders: &BTreeMap<RaftNodeId, String>,
    state: &MetaState,
    groups: &[GroupStatus],
) -> BTreeMap<RaftNodeId, String> {
    let mut nodes = founders.clone();
    let members = groups.iter().flat_map(|group| &group.members);
    nodes.extend(members.map(|(node, info)| (*node, info.cluster_address.clone())));
    let wanted = state.nodes().iter();
    nodes.extend(wanted.map(|(node, record)| (node.0, info(record).cluster_address)));
    if state.cluster().is_some() {
        nodes.retain(|node, _| {
            let member = groups.iter().any(|group| group.members.contains_key(node));
            member || state.nodes().contains_key(&NodeId(*node))
        });
    }
    nodes
}

/// Returns the operation that records this node's addresses, if it is needed.
///
/// The local state may be older than the node's last move, or may not include the node yet. A node
/// whose address is unknown to the others also receives nothing newer. So each process registers
/// its addresses until that has succeeded (`registered`). Callers pass `false` again while they
/// know no leader. Afterwards the operation is needed only if the state contains other addresses.
#[must_use]
pub fn register_addresses(
    state: &MetaState,
    me: RaftNodeId,
    addresses: &NodeAddresses,
    registered: bool,
) -> Option<MetaOp> {
    let node = NodeId(me);
    let known = state.nodes().get(&node);
    let leaves = known.is_some_and(|known| known.phase == NodePhase::Leaving);
    let moved = known.is_some_and(|known| known.addresses != *addresses);
    let addresses = addresses.clone();
    (!leaves && (moved || !registered)).then_some(MetaOp::SetNodeAddresses { node, addresses })
}

/// Chooses the node to ask for something that only a group's leader can do, when this node does not
/// lead.
///
/// The choice alternates between the known leader and the other nodes in turn. A node that returned
/// at another address learns of no leader until that leader knows its address, and the leader that
/// it remembers may have moved too. A node that is asked and does not lead forwards the request to
/// its leader.
#[must_use]
pub fn next_node_to_ask(
    leadership: Leadership,
    me: RaftNodeId,
    nodes: &BTreeMap<RaftNodeId, String>,
    attempt: usize,
) -> Option<RaftNodeId> {
    let others: Vec<RaftNodeId> = nodes.keys().copied().filter(|node| *node != me).collect();
    let next = |turn: usize| others.get(turn % others.len().max(1)).copied();
    match leadership.other() {
        Some(leader) if attempt.is_multiple_of(2) => Some(leader),
        Some(_) => next(attempt / 2),
        None => next(attempt),
    }
}

#[cfg(test)]
mod tests {
    use espalier_orchestrator_core::state::{LogPosition, Membership, MetaEntry, NodeRecord};

    use super::*;

    #[test]
    fn each_process_reports_its_address_once() {
        let at = |address: &str| NodeAddresses {
            cluster: vec![address.to_owned()],
            ..NodeAddresses::default()
        };
        let record = NodeRecord {
            addresses: at("here"),
            membership: Membership::Voter,
            phase: NodePhase::Active,
        };
        let node = NodeId(1);
        let add = MetaOp::AddNode { node, record };
        let mut state = MetaState::default();
        assert!(register_addresses(&state, 1, &at("here"), false).is_some());
        assert!(register_addresses(&state, 1, &at("here"), true).is_none());
        state.apply(&MetaEntry::new(1, vec![add]), LogPosition { term: 1, index: 1 });
        assert!(register_addresses(&state, 1, &at("here"), false).is_some());
        assert!(register_addresses(&state, 1, &at("here"), true).is_none());
        assert!(register_addresses(&state, 1, &at("there"), true).is_some());
        let (from, to) = (NodePhase::Active, NodePhase::Leaving);
        let leave = MetaOp::SetNodePhase { node, from, to };
        state.apply(&MetaEntry::new(1, vec![leave]), LogPosition { term: 1, index: 2 });
        assert!(register_addresses(&state, 1, &at("there"), false).is_none());
    }

    #[test]
    fn the_last_reported_address_is_used_until_the_cluster_records_another() {
        let nodes = |address: &str| BTreeMap::from([(1, address.to_owned())]);
        let mut book = AddressBook::default();
        book.follow(nodes("old"));
        book.learn(1, "new".to_owned());
        book.learn(1, String::new());
        assert_eq!(book.of(1), Some("new"));
        for recorded in ["old", "new", "old"] {
            book.follow(nodes(recorded));
            assert_eq!(book.of(1), Some("new"));
        }
        book.follow(nodes("newer"));
        assert_eq!(book.of(1), Some("newer"));
        assert_eq!(book.of(2), None);
    }

    #[test]
    fn the_leader_is_asked_first_and_then_the_other_nodes() {
        let nodes: BTreeMap<RaftNodeId, String> = [1, 2, 5].map(|id| (id, format!("n{id}"))).into();
        let ask = |leadership, attempt| next_node_to_ask(leadership, 2, &nodes, attempt);
        let asked = [0, 1, 2].map(|attempt| ask(Leadership::Unknown, attempt));
        assert_eq!(asked, [Some(1), Some(5), Some(1)]);
        let led = Leadership::Follower { leader: 5, term: 3 };
        let asked = [0, 1, 2, 3].map(|attempt| ask(led, attempt));
        assert_eq!(asked, [Some(5), Some(1), Some(5), Some(5)]);
        assert_eq!(next_node_to_ask(Leadership::Unknown, 2, &BTreeMap::new(), 0), None);
    }
}
