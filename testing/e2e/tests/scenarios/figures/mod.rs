//! Scenarios that mainly measure. They write their results to `target/e2e/figures/`.

mod calm;
mod chain;
mod frozen;
mod joins;
mod latency;
mod slow_disk;
