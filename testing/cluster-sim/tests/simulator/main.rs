//! Tests that play simulated clusters with faults.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail where they stand")]

mod seeds;
