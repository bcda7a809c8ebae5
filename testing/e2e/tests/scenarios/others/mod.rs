//! All other scenarios. They take too long for the default test run.

mod backup;
mod cells;
mod cluster;
mod demos;
pub(crate) mod disks;
mod harness;
mod ipv6;
mod lines;
mod origin_faults;
mod records;
mod relay;
mod stripes;
mod trees;
