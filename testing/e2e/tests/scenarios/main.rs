//! The end-to-end scenarios. They share one test program, so that it is only linked once.
//!
//! - [`promises`]: the main features
//! - [`others`]: slower scenarios
//! - [`figures`]: mainly measurements, run by `cargo xtask bench e2e`
//! - [`releases`]: this build beside the programs of an earlier release, whose directory
//!   `ESPALIER_RELEASED` names

mod demo;
mod elections;
mod figures;
mod others;
mod player;
mod promises;
mod releases;
mod stage;
mod steady;
