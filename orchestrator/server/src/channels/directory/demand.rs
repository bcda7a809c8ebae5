//! Counts who uses a channel's statements at this node, and chooses where the statements come from.
//!
//! Two nodes sign a channel that has viewers: its owner, and a second node that a hash of the
//! channel's id selects. A node with viewers of the channel reads the statements of both, so that
//! one can fail without a gap. Nodes that neither sign the channel nor have viewers of it do
//! nothing. If callers only ask for a channel's state or watch it, its playlists are read, and no
//! media.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use espalier_orchestrator_core::{ChannelId, NodeId, ShardId};
use espalier_signer::{Sources, Work};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel as Transport;

use crate::owner::ownership::Ownership;

/// How long a channel's origin is still read after the last user has gone.
const LINGER: Duration = Duration::from_secs(60);
/// How often to check which nodes sign, while the statements are in use.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Counts the users of a channel's statements at this node.
#[derive(Debug, Clone)]
pub(crate) struct Demand(watch::Sender<Users>);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Users {
    here: Group,
    nodes: Group,
    watchers: Group,
}

/// The users of one kind.
#[derive(Debug, Clone, Copy, Default)]
struct Group {
    count: usize,
    /// When the last one left.
    left: Option<Instant>,
}

/// A kind of user.
#[derive(Debug, Clone, Copy)]
pub(crate) enum User {
    /// A viewer at this node.
    Viewer,
    /// Another node that mirrors the signer.
    Node,
    /// A caller that wants to know the origin's state.
    Watcher,
    /// The same, but it counts only until its guard is dropped.
    Glance,
}

/// Counts as one user of the statements until it is dropped.
#[derive(Debug)]
pub(crate) struct DemandGuard {
    users: watch::Sender<Users>,
    user: User,
}

impl Default for Demand {
    fn default() -> Self {
        Self(watch::Sender::new(Users::default()))
    }
}

impl Demand {
    /// Counts a user, and for [`LINGER`] after the guard is dropped.
    pub(crate) fn count(&self, user: User) -> DemandGuard {
        let users = self.0.clone();
        users.send_modify(|users| users.group(user).count += 1);
        DemandGuard { users, user }
    }

    /// Counts a user for [`LINGER`].
    pub(crate) fn note(&self, user: User) {
        drop(self.count(user));
    }

    /// Returns whether the channel has a user, or had one within [`LINGER`].
    pub(crate) fn is_there(&self) -> bool {
        self.0.borrow().are_there()
    }

    pub(super) fn follow(&self) -> watch::Receiver<Users> {
        self.0.subscribe()
    }
}

impl Users {
    fn are_there(&self) -> bool {
        self.here.is_there() || self.nodes.is_there() || self.watchers.is_there()
    }

    fn group(&mut self, user: User) -> &mut Group {
        match user {
            User::Viewer => &mut self.here,
            User::Node => &mut self.nodes,
            User::Watcher | User::Glance => &mut self.watchers,
        }
    }
}

impl Group {
    fn is_there(&self) -> bool {
        self.count > 0 || self.left.is_some_and(|left| left.elapsed() < LINGER)
    }
}

impl Drop for DemandGuard {
    fn drop(&mut self) {
        self.users.send_modify(|users| {
            let group = users.group(self.user);
            group.count -= 1;
            if !matches!(self.user, User::Glance) {
                group.left = Some(Instant::now());
            }
        });
    }
}

/// Chooses where a channel's statements come from at this node.
pub(super) struct SourceSelector {
    pub(super) channel: ChannelId,
    pub(super) shard: ShardId,
    /// A connection to the channel's external signer, which is then the only source.
    pub(super) external_signer: Option<Transport>,
    pub(super) ownership: Arc<dyn Ownership>,
}

impl SourceSelector {
    /// Sends the sources to `sender` whenever they change, for as long as the future is polled.
    pub(super) async fn run(self, demand: watch::Receiver<Users>, sender: watch::Sender<Sources>) {
        let mut demand = demand;
        loop {
            let users = *demand.borrow_and_update();
            let sources = self.sources(&users);
            sender.send_if_modified(|known| {
                let same =
                    known.work == sources.work && known.mirrors.keys().eq(sources.mirrors.keys());
                if !same {
                    *known = sources;
                }
                !same
            });
            let changed = if users.are_there() {
                tokio::time::timeout(CHECK_INTERVAL, demand.changed()).await.unwrap_or(Ok(()))
            } else {
                demand.changed().await
            };
            if changed.is_err() {
                return;
            }
        }
    }

    fn sources(&self, users: &Users) -> Sources {
        let (here, nodes) = (users.here.is_there(), users.nodes.is_there());
        let watched = users.watchers.is_there();
        let work = |signs: bool| match signs {
            true => Some(Work::Sign),
            false => (watched && !here).then_some(Work::Look),
        };
        if let Some(signer) = &self.external_signer {
            let mirrors = (here || watched).then(|| (0, signer.clone()));
            return Sources { work: None, mirrors: mirrors.into_iter().collect() };
        }
        let this = self.ownership.this();
        let Some(able) = self.ownership.signers() else {
            // While a node runs the first release, each node signs for itself: that release does
            // not let others mirror its signer.
            return Sources { work: work(here || nodes), mirrors: BTreeMap::new() };
        };
        let owner = *self.ownership.owner(self.shard).borrow();
        let signers = signers(&self.channel, owner, &able);
        let others = signers.iter().filter(|node| here && **node != this);
        Sources {
            work: work(nodes || (here && signers.contains(&this))),
            mirrors: others.filter_map(|node| self.ownership.versioned_transport(*node)).collect(),
        }
    }
}

/// Returns the two nodes that sign a channel: its owner, and the node that comes first by a hash of
/// channel and node. Each channel orders the nodes differently, so that adding or removing a node
/// changes the choice for few channels (rendezvous hashing).
fn signers(channel: &ChannelId, owner: Option<NodeId>, able: &[NodeId]) -> Vec<NodeId> {
    let rank = |node: &NodeId| {
        let text = format!("{channel}/{node}", node = node.0);
        <[u8; 32]>::from(Sha256::digest(text))
    };
    let mut others: Vec<NodeId> =
        able.iter().copied().filter(|node| Some(*node) != owner).collect();
    others.sort_by_key(rank);
    owner.into_iter().chain(others).take(2).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_and_one_other_node_sign_each_channel() {
        let nodes = [1, 2, 3, 4].map(NodeId);
        let mut second = BTreeMap::new();
        for number in 0..300 {
            let channel: ChannelId = format!("channel-{number}").parse().unwrap();
            let chosen = signers(&channel, Some(NodeId(1)), &nodes);
            assert_eq!((chosen.len(), chosen[0]), (2, NodeId(1)));
            assert_ne!(chosen[1], NodeId(1));
            *second.entry(chosen[1].0).or_insert(0) += 1;
            // Removing a node that was not chosen does not change the choice.
            let left = nodes.iter().copied().filter(|node| *node != chosen[1]);
            let gone = left.clone().find(|node| *node != NodeId(1)).unwrap();
            let fewer: Vec<_> = nodes.iter().copied().filter(|node| *node != gone).collect();
            assert_eq!(signers(&channel, Some(NodeId(1)), &fewer), chosen);
        }
        assert!(second.values().all(|count| (60..140).contains(count)), "{second:?}");
        let channel: ChannelId = "news".parse().unwrap();
        assert_eq!(signers(&channel, None, &nodes).len(), 2);
        assert_eq!(signers(&channel, Some(NodeId(1)), &nodes[..1]), [NodeId(1)]);
    }
}
