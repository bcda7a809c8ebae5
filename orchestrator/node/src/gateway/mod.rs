//! The connection between the sessions at this node and the owners of their channels.
//!
//! Each session has a bounded queue of messages to its peer ([`SessionSender`]). The `ShardGateway` of a
//! shard runs the gateway's engine and keeps a stream open to the node that owns the shard. When the
//! shard's ownership moves to another node, the sessions stay at this one.

mod error;
mod move_pace;
mod remote_stream;
mod round_trip;
mod session_observer;
mod session_sender;
mod shard_gateway;
mod signal_forwarder;
pub mod stream_wire;

pub use error::SessionError;
pub use move_pace::MovePace;
pub use session_observer::SessionObserver;
pub use session_sender::{Closing, SessionSender};
pub(crate) use shard_gateway::{SessionGuard, ShardGateway};
pub(crate) use signal_forwarder::SignalForwarder;
pub use signal_forwarder::signal_in;
