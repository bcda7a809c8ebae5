//! The work that waits for the CDN, the tree or the clock.
//!
//! ```text
//!  exchange ─┬─► master ──────────────┬─► reload ─► the viewer's CDN
//!            ├─► playlist ─► refresh ─┴─► signed ─► the tree's statements
//!            ├─► forward
//!            └─► media ─► hold ─► delivery ─► rest ─► transfer ─► the tree's chunks, or the viewer's CDN
//!  download, check ─► locate ─► refresh
//! ```
//!
//! Each type here is a state machine. `new` starts it, and `poll` moves it through its phases until it has
//! to wait or has its result. Polling is cheap and harmless, so the engine polls all jobs after each
//! event. A job is cancelled by dropping it.

mod arrival;
mod check;
mod delivery;
mod download;
mod exchange;
mod forward;
mod hold;
mod locate;
mod master;
mod media;
mod playlist;
mod refresh;
mod reload;
mod response;
mod rest;
mod samples;
mod signed;
mod transfer;
mod verdict;
mod wanted;

use std::sync::Arc;

use http::HeaderMap;
use http::header::RANGE;

pub(crate) use self::check::CdnCheck;
pub(crate) use self::download::Download;
pub(crate) use self::exchange::Exchange;
use crate::state::State;

/// What a player has sent beside the path. The proxy's own requests have no headers.
#[derive(Debug, Clone)]
struct Asked {
    headers: Option<Arc<HeaderMap>>,
    query: String,
}

impl Asked {
    /// Returns a request of the proxy itself.
    fn own(state: &State) -> Self {
        Self { headers: None, query: state.player.query.clone() }
    }

    /// Returns the same request without what concerns only one reload of a playlist.
    fn plain(&self) -> Self {
        self.without(&["_HLS_", "CMCD="])
    }

    fn headers(&self) -> Option<&HeaderMap> {
        self.headers.as_deref()
    }

    fn range(&self) -> Option<&str> {
        self.headers()?.get(RANGE)?.to_str().ok()
    }

    /// Returns the same request with another query.
    fn with(&self, query: impl Into<String>) -> Self {
        Self { headers: self.headers.clone(), query: query.into() }
    }

    /// Returns the same request without the parameters that begin with one of these texts.
    fn without(&self, prefixes: &[&str]) -> Self {
        let is_kept = |pair: &&str| !prefixes.iter().any(|prefix| pair.starts_with(prefix));
        self.with(self.query.split('&').filter(is_kept).collect::<Vec<_>>().join("&"))
    }
}
