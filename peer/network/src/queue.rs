//! The queue of the network's future actions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use espalier_orchestrator_core::CellEvent;
use espalier_peer_core::{Event, FeedEvent, FetchId, PeerId};

use crate::internet::FlowId;

/// A scheduled action of the network.
#[derive(Debug)]
pub(crate) enum Action {
    Tell(PeerId, u64, Event),
    Arrive {
        link: u64,
        connection: usize,
        from: PeerId,
        to: PeerId,
        message: Bytes,
    },
    Ping {
        link: u64,
        from: PeerId,
        to: PeerId,
        message: Bytes,
    },
    Acknowledge {
        link: u64,
        connection: usize,
        to: PeerId,
        from: PeerId,
        length: u64,
    },
    Open {
        from: PeerId,
        to: PeerId,
    },
    GiveUp {
        from: PeerId,
        to: PeerId,
        attempt: u64,
    },
    Closed {
        at: PeerId,
        other: PeerId,
    },
    Wake(PeerId, u64),
    Publish(u64),
    Sign(u64),
    OpenFeed(PeerId, u64),
    FeedNews(PeerId, u64, FeedEvent),
    /// A message of a handshake has arrived, and so many are left.
    Exchange {
        flows: [FlowId; 2],
        left: u8,
        then: Box<Action>,
    },
    /// The handshake of a link is complete.
    Establish {
        from: PeerId,
        to: PeerId,
        flows: [FlowId; 2],
    },
    /// A further connection of a link is open.
    Added {
        link: u64,
        from: PeerId,
        to: PeerId,
        flows: Option<[FlowId; 2]>,
    },
    /// A request has arrived at the CDN.
    Answer(FlowId, Vec<(u64, Action)>),
    /// An answer has arrived at a player without Espalier.
    Loaded(PeerId, FetchId),
    /// A message has arrived at the node.
    Plan(Box<CellEvent>),
}

impl Action {
    /// Returns the peer that the action affects; `None` if it affects the network.
    pub(crate) fn to(&self) -> Option<PeerId> {
        match self {
            Self::Tell(to, ..)
            | Self::Arrive { to, .. }
            | Self::Ping { to, .. }
            | Self::Acknowledge { to, .. }
            | Self::FeedNews(to, ..)
            | Self::Closed { at: to, .. }
            | Self::Wake(to, _) => Some(*to),
            Self::Open { .. }
            | Self::GiveUp { .. }
            | Self::Publish(_)
            | Self::Sign(_)
            | Self::Exchange { .. }
            | Self::Establish { .. }
            | Self::Added { .. }
            | Self::Answer(..)
            | Self::Loaded(..)
            | Self::Plan(_)
            | Self::OpenFeed(..) => None,
        }
    }
}

/// The scheduled actions. Actions at the same time keep the order in which they were scheduled.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// By time and serial number.
    actions: BTreeMap<(Duration, u64), Action>,
    serial: u64,
}

impl Queue {
    pub(crate) fn add(&mut self, at: Duration, action: Action) {
        let serial = self.next_serial();
        self.actions.insert((at, serial), action);
    }

    /// Returns a number that is unique in this queue.
    pub(crate) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Returns the time of the next action.
    pub(crate) fn next_time(&self) -> Option<Duration> {
        self.actions.first_key_value().map(|((at, _), _)| *at)
    }

    /// Removes and returns the next action that is due by `end`.
    pub(crate) fn take(&mut self, end: Duration) -> Option<(Duration, Action)> {
        let next = self.actions.first_entry().filter(|next| next.key().0 <= end)?;
        let ((at, _), action) = next.remove_entry();
        Some((at, action))
    }
}
