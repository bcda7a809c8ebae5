//! The proxy engine of a native viewer. It decides what a player's request means, and whether the tree
//! or the viewer's CDN answers it.
//!
//! ```text
//!   player, CDN, relay engine                  player, CDN, relay engine
//!             │ Event, now                                   ▲ Command
//!             ▼                                              │
//!        handle() ──► ProxyEngine ──► poll_command() ────────┘
//!                         └─────────► poll_timeout(): when to call handle(Timeout)
//! ```
//!
//! Each request of a player, and each download of the relay engine, is a *job*: a state machine in
//! `jobs` that goes on after every event as far as it can. The other modules hold what the jobs know.
//!
//! Invariants:
//! - The player reads the viewer's own playlists, and notices nothing when an agent comes or goes. The
//!   tree's playlists stand in only for a viewer that cannot load the channel's (`fallback`).
//! - Only URLs that these playlists name are requested, so the proxy is not an open one.
//!
//! The crate opens no sockets, reads no clock and starts no tasks. Its shell is an HTTP server and an
//! HTTP client, which follows redirects, keeps cookies, and reads MPDs as playlists.

mod calls;
mod catalogue;
mod command;
mod config;
mod copies;
mod credentials;
mod delta;
mod demand;
mod downlink;
mod drift;
mod engine;
mod event;
mod failure;
mod fallback;
mod jobs;
mod listing;
mod matcher;
pub mod membership;
mod patience;
mod rate;
mod reception;
mod segment_lines;
mod signed_playlist;
mod speeds;
mod state;
mod steering;
mod store;
#[cfg(test)]
mod tests;
mod time_shift;
mod uploads;
mod urls;
mod whole_segments;

pub use command::{Answer, Call, CallKind, Command, CompletedObject, DownloadSource, Notice};
pub use config::{CookieJar, ProxyConfig, Source};
pub use credentials::{Access, Credentials, TrustedOrigin, web_url};
pub use engine::{ProxyEngine, Statistics};
pub use event::{
    CallId, CallUpdate, DownloadEnd, DownloadId, Event, Head, PlayerRequest, RequestId,
};
pub use failure::Failure;
pub use store::Store;
pub use urls::server;

fn whole_ms(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
