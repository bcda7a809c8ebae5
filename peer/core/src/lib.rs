//! The relay engine of a peer. It decides which media to request, verify and relay, and when to
//! fall back to another source.
//!
//! ```text
//!   session, links, feed, CDN, player          links, CDN, feed, player, session
//!             │ Event, now                                   ▲ Command
//!             ▼                                              │
//!        handle() ──► RelayEngine ──► poll_command() ────────┘
//!                         └─────────► poll_timeout(): when to call handle(Timeout)
//! ```
//!
//! A shell owns one [`RelayEngine`]. It translates each occurrence into an [`Event`], passes the
//! event to [`RelayEngine::handle`], and then executes all commands that
//! [`RelayEngine::poll_command`] returns. The current time is an argument: a
//! [`Duration`](core::time::Duration) since an arbitrary start, which must never decrease.
//!
//! Invariant: a chunk is stored, published or relayed only if a statement signed by a trusted key
//! covers it.
//! Invariant: memory use is bounded, whatever peers, the feed and the CDN send.
//!
//! The crate opens no sockets, reads no clock and starts no tasks. Its only source of randomness is
//! the seed in [`EngineConfig`]. It neither reads nor writes playlists.

mod backlog;
mod bundle;
mod cdn;
mod cdn_speed;
mod command;
mod config;
mod downstream;
mod engine;
mod event;
pub mod frame;
mod ids;
mod lag;
mod link;
mod liveness;
mod log;
mod object;
mod overload;
mod pace;
mod pacer;
mod playout;
mod rhythm;
mod ring;
mod scheduler;
mod statement_cursor;
mod statistics;
mod stripe;
mod timing;
mod track;
mod uplink;
mod windowed;

pub use backlog::{Backlog, LinkBacklog};
pub use bundle::{Bundle, GapTooLong, MAX_CONNECTIONS};
pub use command::{Command, FetchRequest, LinkSide, Provenance, Publication};
pub use config::EngineConfig;
pub use engine::RelayEngine;
pub use espalier_model::{
    Assignment, CdnAccess, CdnLease, ChildAssignment, Generation, HeldEdge, LinkReport, LinkState,
    Mesh, PeerId, PeerRole, Source, SourceReport, SourceState, Span, TrackAssignment, TrackName,
};
pub use event::{Event, FeedEvent, FetchUpdate, LinkDown, Welcome};
pub use frame::OutgoingFrame;
pub use ids::{Depth, FetchId};
pub use liveness::{DEAD_AFTER, PING_AFTER, PING_AGAIN_AFTER, RTT_INTERVAL, SILENT_AFTER};
pub use pacer::TokenBucket;
pub use scheduler::Reason;
pub use statistics::{Counters, Held, LinkSnapshot, PlayoutStatistics, Snapshot, TrackSnapshot};
