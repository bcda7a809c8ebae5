//! Tests with a group of three nodes in one process, on tokio and on virtual time.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail where they stand")]

mod network;
mod real_time;
mod simulated;
mod support;
