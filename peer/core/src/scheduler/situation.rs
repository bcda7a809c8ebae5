//! The facts from which the scheduler decides. Times count from now.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_model::{CdnAccess, PeerId};

use crate::object::Offer;

/// What a peer knows about an object that it wants.
#[derive(Debug)]
pub(crate) struct Situation<'a> {
    /// When the player needs it.
    pub(crate) left: Duration,
    /// For how long the peer has wanted it.
    pub(crate) waited: Duration,
    /// For how long it has made no progress.
    pub(crate) paused: Duration,
    /// Whether no chunk of it has arrived.
    pub(crate) is_empty: bool,
    pub(crate) timing: Timing,
    pub(crate) interest: Interest,
    pub(crate) cdn: Cdn,
    pub(crate) neighbours: BTreeMap<PeerId, Neighbour>,
    /// Which of its chunks the neighbours have.
    pub(crate) offers: &'a BTreeMap<PeerId, Offer>,
}

/// The times of the object's track. [`Track`](crate::track::Track) explains them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Timing {
    pub(crate) target: Duration,
    pub(crate) patience: Duration,
    pub(crate) margin: Duration,
    pub(crate) reserve: Duration,
    pub(crate) lead: Duration,
    /// How long ago the player jumped, if it is far behind live or in a recording.
    pub(crate) shifted_for: Option<Duration>,
    /// Whether the peer's line has ever been out, as happens with Wi-Fi.
    pub(crate) had_outage: bool,
}

/// Who wants the object.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Interest {
    pub(crate) access: CdnAccess,
    pub(crate) has_player: bool,
    /// Whether the player has requested this object.
    pub(crate) is_asked_for: bool,
    /// Whether the player takes the track from the engine.
    pub(crate) is_served: bool,
    pub(crate) is_in_parts: bool,
    /// Whether the CDN is the planned source of all stripes.
    pub(crate) is_root: bool,
    /// Whether the peer has children in any stripe, and in one of which it is a root.
    pub(crate) forwards: bool,
    pub(crate) forwards_from_cdn: bool,
}

/// What to expect of the CDN.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cdn {
    pub(crate) latency: Duration,
    /// Its time for the whole object, for what is missing, and for one chunk.
    pub(crate) whole: Duration,
    pub(crate) rest: Duration,
    pub(crate) interval: Duration,
    /// Whether a request for this object has just failed.
    pub(crate) has_failed: bool,
    /// Whether it has lately sent other bytes than the signed ones.
    pub(crate) has_differed: bool,
    pub(crate) earlier: Option<Earlier>,
}

/// The running downloads of the track's earlier objects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Earlier {
    /// When the player needs the first of them, and whether it has requested that one.
    pub(crate) left: Duration,
    pub(crate) is_asked_for: bool,
    /// The CDN's time for the rest of them and for the object, together.
    pub(crate) transfer: Duration,
}

/// A peer to which there is a link.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Neighbour {
    pub(crate) is_alive: bool,
    /// For how long its link has been opening for the first time.
    pub(crate) opening_for: Option<Duration>,
    /// Whether it is in this peer's LAN.
    pub(crate) is_near: bool,
    /// Whether the planner has made it a parent or a supplier.
    pub(crate) is_source: bool,
    /// Whether this peer is its supplier.
    pub(crate) is_taker: bool,
    pub(crate) rtt: Duration,
    /// Its time per chunk, how long the next one is overdue, and how long it has been awaited in vain before.
    pub(crate) interval: Duration,
    pub(crate) silence: Duration,
    pub(crate) wasted: Duration,
}

/// A missing chunk.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Chunk {
    pub(crate) index: u32,
    pub(crate) owner: Option<Owner>,
    /// The peer's place in the tree of the chunk's stripe.
    pub(crate) parent: Option<PeerId>,
    pub(crate) is_root: bool,
    pub(crate) forwards: bool,
}

/// The source that already owes a chunk.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Owner {
    Cdn { silence: Duration },
    Peer { peer: PeerId, is_arriving: bool },
}
