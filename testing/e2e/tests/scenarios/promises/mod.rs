//! Scenarios that test what the README promises, one per promise.

mod beside;
mod commands;
mod corruption;
mod outage;
pub(crate) mod owner;
mod tree;
