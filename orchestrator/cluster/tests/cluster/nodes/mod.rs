//! Tests with real nodes on loopback: real disks, real sockets, and a real process for each node
//! that is killed.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod founders;
mod links;
mod members;
mod outages;
mod support;
mod wrong_data;
