//! What happens on the network when a timer expires or a message arrives.

use std::fmt;

use espalier_peer_core::{Event, PeerId};

use crate::network::Network;

/// A change to the network that is made later.
pub(crate) struct Action(pub(crate) Box<dyn FnOnce(&mut Network)>);

impl Action {
    pub(crate) fn new(run: impl FnOnce(&mut Network) + 'static) -> Self {
        Self(Box::new(run))
    }

    pub(crate) fn nothing() -> Self {
        Self::new(|_| ())
    }

    /// Creates an action that waits while the peer is suspended, and is dropped if the peer is dead.
    pub(crate) fn at_peer(peer: PeerId, run: impl FnOnce(&mut Network) + 'static) -> Self {
        Self::new(move |network| match network.nodes.get_mut(&peer).filter(|node| node.alive) {
            Some(node) if node.frozen => node.held_back.push_back(Self::new(run)),
            Some(_) => run(network),
            None => {}
        })
    }

    /// The same for a peer that may be a page, whose browser receives while the page is suspended.
    pub(crate) fn at_end_of_link(peer: PeerId, run: impl FnOnce(&mut Network) + 'static) -> Self {
        Self::new(move |network| match network.is_page(peer) {
            true => run(network),
            false => Self::at_peer(peer, run).0(network),
        })
    }

    /// The same for a device, which need not have a peer.
    pub(crate) fn at_device(peer: PeerId, run: impl FnOnce(&mut Network) + 'static) -> Self {
        Self::new(move |network| match network.nodes.get_mut(&peer).filter(|node| node.frozen) {
            Some(node) => node.held_back.push_back(Self::new(run)),
            None => run(network),
        })
    }

    /// Creates an action that passes an event to a device's proxy.
    pub(crate) fn tell_proxy(peer: PeerId, event: espalier_peer_proxy::Event) -> Self {
        Self::at_device(peer, move |network| network.tell_proxy(peer, event))
    }

    /// Creates an action that passes an event to a peer's engine.
    pub(crate) fn tell(peer: PeerId, event: Event) -> Self {
        Self::at_peer(peer, move |network| network.tell(peer, event))
    }
}

impl fmt::Debug for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Action")
    }
}
