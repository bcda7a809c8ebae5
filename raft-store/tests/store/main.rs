//! Tests of the store with ordinary files. The other programs replace system calls or run processes.

#[path = "../common/mod.rs"]
mod common;
mod damage;
mod model;
mod snapshots;
mod space;
mod suite;
