//! The network between nodes: outgoing calls, incoming calls, and which nodes are reachable.

pub(crate) mod calls;
pub(crate) mod connections;
pub(crate) mod incoming;
mod measurements;
pub(crate) mod outgoing;
pub(crate) mod presence;
mod resolver;
