//! The part of the node that owns shards. While the node leads a shard, it runs the actors of the
//! shard's channels and reads the streams of the gateways.
//!
//! Invariant: an actor runs only while the node leads the shard, and starts only after everything
//! from earlier terms has been applied.
//! Invariant: a gateway's stream is accepted only after every actor of the shard has started. When
//! the actors are restarted, all streams are closed, so that the gateways open new ones and send
//! their whole state again.

pub mod cell;
mod gateway_streams;
mod older_release;
pub mod ownership;
mod shard;

pub(crate) use older_release::OlderRelease;
pub(crate) use shard::{CellParent, ShardOwner};
