//! The points at which the features on top of the node take part in sessions.

use core::ops::ControlFlow;

use espalier_orchestrator_core::{PeerId, SessionOpened};
use espalier_proto::v1::peer_message;
use tonic::Status;

use crate::access::ClientAddress;
use crate::channels::directory::Channel;
use crate::gateway::SessionObserver;

/// A feature's part in the sessions of all channels. By default, each hook changes nothing.
///
/// The session waits for each call, so none may block.
pub trait SessionHooks: Send + Sync + 'static {
    /// Returns whether the channel's peers get neighbours even while their site is unknown.
    fn allows_unknown_sites(&self, _channel: &Channel) -> bool {
        false
    }

    /// A peer with a valid token asks for a session. The hook may change what the planner learns of it.
    ///
    /// # Errors
    /// The status with which the peer is refused.
    fn admit(&self, _channel: &Channel, _opened: &mut SessionOpened) -> Result<(), Status> {
        Ok(())
    }

    /// A session begins. Returns an observer for it, if the feature wants one.
    fn began(
        &self,
        _channel: &Channel,
        _session: &NewSession<'_>,
    ) -> Option<Box<dyn SessionObserver>> {
        None
    }

    /// A peer has sent a message. `Break` removes the peer from the trees and ends its session.
    fn received(
        &self,
        _channel: &Channel,
        _from: &PeerAddresses,
        _message: &peer_message::Kind,
    ) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

/// A peer, and where it is.
#[derive(Debug, Clone, Copy)]
pub struct PeerAddresses {
    /// The peer's id.
    pub peer: PeerId,
    /// The address from which it connects.
    pub public: ClientAddress,
    /// The address in its profile; 0 if it has named none.
    pub local_ipv4: u32,
}

/// What is known about a session when it begins.
#[derive(Debug)]
pub struct NewSession<'a> {
    /// What the planner learns about the peer.
    pub opened: &'a SessionOpened,
    /// Where the peer is.
    pub addresses: PeerAddresses,
    /// Whether it has no token.
    pub is_guest: bool,
    /// Whether it is a page, and not a native peer.
    pub is_browser: bool,
    /// Whether it sends measurements of its own.
    pub is_measured: bool,
}
