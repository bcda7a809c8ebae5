//! The channels of this node: their records in the cluster's state, the running channels, their
//! cells and their signers.

pub(crate) mod coordinator;
pub(crate) mod directory;
pub(crate) mod registry;
pub(crate) mod signing;
