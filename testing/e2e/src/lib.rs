//! The harness of the end-to-end scenarios, which run real processes.
//!
//! A [`Scene`] owns everything that a scenario starts:
//!
//! - an [`Origin`]: ffmpeg and the directory that it publishes to
//! - nginx as the CDN, whose access log shows how many bytes the CDN served
//! - an orchestrator, a signer and peers
//! - [`Viewer`]s, which read from the peers like an HLS player and compare every byte
//!
//! The harness does not depend on Espalier's internals. Like scripts and players, it uses the
//! command line, `/stats` and HLS.
//!
//! Invariants:
//!
//! - Every process ends with its scene, even if the test panics or is killed.
//! - The harness waits for conditions with a deadline, not for fixed times.
//! - Measured times are reported ([`Figures`]). A scenario only asserts them if Espalier promises a
//!   limit.
//!
//! This crate does not start browsers.

pub mod binaries;
pub mod cdn;
pub mod cli;
pub mod cluster;
pub mod edges;
pub mod figures;
pub mod ground;
pub mod http;
pub mod joiner;
mod logs;
pub mod namespaces;
pub mod orchestrator;
pub mod origin;
pub mod peer;
pub mod plain_player;
pub mod playlist;
pub mod process;
pub mod progress;
pub mod publisher;
pub mod rhythm;
pub mod scene;
pub mod session;
pub mod statistics;
pub mod stats;
pub mod table;
pub mod topology;
pub mod viewer;
pub mod wait;
mod worker;

use espalier_unified_dependencies as _;

pub use cdn::Cdn;
pub use cli::Cli;
pub use figures::Figures;
pub use ground::Ground;
pub use http::Http;
pub use orchestrator::Orchestrator;
pub use origin::{Form, Origin};
pub use peer::Peer;
pub use process::Process;
pub use progress::Span;
pub use scene::Scene;
pub use stats::Stats;
pub use topology::Tree;
pub use viewer::Viewer;
