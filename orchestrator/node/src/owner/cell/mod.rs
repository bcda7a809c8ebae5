//! The actor of each cell that this node owns, and the handle through which the rest of the node
//! uses it.
//!
//! The actor decides nothing. It gives the cell's
//! [`CellOwner`](espalier_orchestrator_core::owner::CellOwner) events with the current time
//! and executes its commands: it proposes decisions to the [`Log`] and sends messages to gateways.
//!
//! Invariant: only the actor accesses the `CellOwner`, so events are handled one at a time, in
//! the order of the mailbox.

mod actor;
mod arbiters;
mod log;
mod view;

pub use actor::{CellHandle, HandleError};
pub use arbiters::Arbiters;
pub(crate) use log::GroupLog;
pub use log::Log;
pub use view::{AudienceHistory, Trees};
