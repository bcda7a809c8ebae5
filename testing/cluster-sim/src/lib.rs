//! Simulates a whole cluster on virtual time. One seed determines the nodes, their disks and
//! clocks, the network, an audience, API clients and all faults.
//!
//! ```text
//!  seed ──► plan ──► world ──► nodes: Gateway ─ Owner ─ Group (production's engines and groups)
//!                      │  ▲             │                  │
//!                      │  └── audience, clients, faults    └─ disk, network (simulated)
//!                      ▼
//!                    audit: rules that always hold; state_checks: whether a healed world settles
//! ```
//!
//! Invariant: the same seed gives the same history, down to the last event.
//!
//! All decisions about trees, sessions and logs are made by the engines, as in production.

mod audience;
mod audit;
mod batch;
mod clients;
mod cluster;
mod connections;
mod context;
mod disk;
mod fault_injection;
mod faults;
mod line;
mod linear;
mod members;
mod network;
mod node;
mod pipe;
mod planted;
mod replica;
mod runtime;
mod state_checks;
mod world;

use espalier_unified_dependencies as _;

pub use audit::Violation;
pub use batch::{Batch, FoundViolation, Summary};
pub use cluster::{Kind, Outcome, Run};
pub use planted::Bug;
