//! Tests the `espalier` program: its command line, its requests to a fake node, and its use with a
//! real cluster.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, and so do its helpers")]

mod against_a_node;
mod backups;
mod check;
mod cluster;
mod command_line;
mod connections;
mod formats;
mod platform;
mod released;
mod reports;
mod setup;
mod status;
