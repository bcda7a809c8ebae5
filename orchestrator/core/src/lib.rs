//! The orchestrator's engines and its replicated state, as pure and deterministic code.
//!
//! | engine | what it decides | instances at a node |
//! |---|---|---|
//! | [`ChannelEngine`] | the trees of a channel, the assignment of each peer | one in each owner |
//! | [`owner::ChannelOwner`] | when decisions are logged and sent | one for each channel it owns |
//! | [`owner::ShardTerm`] | when the owners of a shard's channels run | one for each shard |
//! | [`owner::StreamRouter`] | which owners get a gateway's messages | one for each stream |
//! | [`gateway::GatewaySessions`] | what peers and the owner are sent | one for each shard |
//!
//! A shell passes events and the time to its engine, and executes the commands that the engine
//! returns. Time is a [`core::time::Duration`] since an arbitrary start and never goes back. The
//! nodes apply the engines' decisions to the replicated state in [`state`].
//!
//! [`standalone`] is the planner alone, without sessions and a log, for simulations and benchmarks.
//!
//! Invariant: the same events at the same times give the same commands. This crate uses no clock,
//! no randomness, no floats and no hash-map order.

mod channel;
pub mod gateway;
pub mod link;
pub mod owner;
mod planner;
mod policy;
pub mod state;

pub use channel::ChannelEngine;
pub use channel::audience::Audience;
pub use channel::census::{Census, Counts, PlayerStates, Quartiles};
pub use channel::commands::{Alarm, ChannelCommand};
pub use channel::events::{ChannelEvent, TrackInfo};
pub use channel::history::{History, Sample};
pub use channel::view::{ExceededBudget, Finding, NodeState, NodeView, Suspect};
pub use channel::what_if::{PlanFigures, WhatIf, plan_audience, what_if};
pub use espalier_protocol::{
    Assignment, CdnLease, ChannelId, ChildAssignment, ClientKind, DeviceClass, Generation,
    HeldEdge, IdError, LinkReport, LinkState, Locality, NatClass, NodeId, PeerId, PeerProfile,
    PeerReport, PeerRole, SessionOpened, ShardId, Source, SourceReport, SourceState,
    TrackAssignment, TrackIndex, TrackName, region_from, region_name,
};
pub use planner::potential::{LossReason, OffloadLoss, PossibleOffload};
pub use planner::standalone;
pub use policy::{
    Policy, PolicyDraft, PolicyError, PolicyMistake, Privacy, RegionBudget, SealedPolicy, SiteRule,
    SiteTable,
};

#[cfg(test)]
mod tests;
