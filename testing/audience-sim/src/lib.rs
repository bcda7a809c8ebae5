//! Simulates peers on a network in memory, optionally with the planner that assigns their sources.
//!
//! ```text
//!  CellEngine ◄─ reports ─┐                    ┌── Origin: segments, signer, playlists
//!       │ assignments     Planned ──► Network ◄───┤
//!       └────────────────────┘    (event queue)   └── Ways: which peers can connect, and latencies
//!                                       │
//!                        Node: RelayEngine, uplink, Player
//! ```
//!
//! The engines are the same as in production. Each node has a [`Player`] that detects errors: bytes
//! that differ from the origin's, duplicate chunks, and chunks of unlisted objects.
//!
//! A [`Network`] is ideal at first: it has latencies and uplinks, and is fast enough for thousands of
//! peers. [`audience`] puts it on lines with queues, loss and congestion control, and compares what
//! viewers see with and without Espalier. [`draws`] does the same for random combinations of CDNs,
//! streams and viewers. The players of both request their media from the real proxy engine, or through
//! a page that runs the code for browsers in a process of Node.js.
//!
//! Invariant: the same calls produce exactly the same run. There is no clock, and the only
//! randomness is what the caller provides.
//!
//! Sockets, encryption and the orchestrator's cluster are not simulated.

mod action;
mod assigning;
pub mod audience;
mod cdn;
mod device;
pub mod draws;
mod internet;
mod lines;
mod links;
mod lossy;
mod network;
mod node;
mod origin;
mod page;
mod payload;
mod planned;
mod player;
mod processor;
mod queue;
mod rng;
mod session;
mod signer;
mod verdicts;
mod ways;

pub use assigning::{Edge, Place};
pub use cdn::CdnFault;
pub use internet::{LineSpec, Transport};
pub use network::{MS, Network, peer};
pub use node::Node;
pub use origin::{Origin, TARGET};
pub use page::FrontEnd;
pub use planned::Planned;
pub use player::Player;
pub use queue::EventQueue;
pub use rng::{SimRng, mix};
pub use ways::Ways;
