//! Decides when a player gets playlists from the tree, because the viewer cannot load its own.
//!
//! ```text
//!  Cdn ── fails, and the tree has more ──► Tree ── RETRY has passed ──► Retry ── fails ──► Tree
//!   ▲                                        │                            │
//!   └──────── the tree has nothing ──────────┴───────── answers ──────────┘
//! ```
//!
//! Invariant: the tree's playlists show nothing that the viewer may not play. A viewer with a URL of its own
//! never gets them, and one that the CDN refuses gets them only while the CDN sends it the segments.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::failure::Failure;

/// How often the CDN is tried again.
const RETRY: Duration = Duration::from_secs(10);

/// Why the viewer cannot load a playlist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The CDN does not answer, or has a fault. The node's admission is then all that counts.
    Unreachable,
    /// The CDN refuses it. That may apply to the viewer, or only to playlists without origin headers.
    Refused,
}

impl Obstacle {
    pub(crate) fn of(error: &Failure) -> Option<Self> {
        let is_fault = error.status().is_some_and(|status| status.is_server_error());
        if is_fault || matches!(error, Failure::Unreachable(_)) {
            return Some(Self::Unreachable);
        }
        error.is_refusal().then_some(Self::Refused)
    }
}

/// Where the next reload of a media playlist goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Cdn,
    Tree,
    /// To the CDN, but only briefly, because a firewall may drop the request.
    Retry,
}

#[derive(Debug, Default)]
pub(crate) struct Fallback {
    /// The playlists that come from the tree, and when to try the CDN again.
    retry_at: BTreeMap<String, Duration>,
    /// Until when a player needs each playlist's descriptors. It cannot request media without them.
    needed_until: BTreeMap<String, Duration>,
}

impl Fallback {
    pub(crate) fn phase(&self, name: &str, now: Duration) -> Phase {
        match self.retry_at.get(name) {
            None => Phase::Cdn,
            Some(at) if now < *at => Phase::Tree,
            Some(_) => Phase::Retry,
        }
    }

    pub(crate) fn is_active(&self, name: &str) -> bool {
        self.retry_at.contains_key(name)
    }

    /// Records that the master playlist has failed. A media playlist may still be readable.
    pub(crate) fn doubt(&mut self, name: &str, now: Duration) {
        self.retry_at.insert(name.to_owned(), now);
    }

    /// Records that a playlist has failed at the CDN, and that the tree has stood in.
    pub(crate) fn begin(&mut self, name: &str, now: Duration) {
        self.retry_at.insert(name.to_owned(), now + RETRY);
    }

    pub(crate) fn end(&mut self, name: &str) {
        self.retry_at.remove(name);
    }

    pub(crate) fn need(&mut self, name: &str, until: Duration) {
        self.needed_until.insert(name.to_owned(), until);
    }

    /// Returns the playlists whose tracks the peer must receive, so that it can write them.
    pub(crate) fn needed(&self, now: Duration) -> impl Iterator<Item = &String> {
        self.needed_until.iter().filter(move |(_, until)| now < **until).map(|(name, _)| name)
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    #[test]
    fn only_refusals_and_faults_are_obstacles() {
        for (status, expected) in [
            (400, None),
            (401, Some(Obstacle::Refused)),
            (403, Some(Obstacle::Refused)),
            (404, None),
            (451, None),
            (503, Some(Obstacle::Unreachable)),
        ] {
            let error = Failure::Status(StatusCode::from_u16(status).unwrap());
            assert_eq!(Obstacle::of(&error), expected, "{status}");
        }
    }

    #[test]
    fn the_cdn_is_tried_again_now_and_then() {
        let mut fallback = Fallback::default();
        let now = Duration::from_secs(100);
        fallback.doubt("v0", now);
        assert_eq!(["v0", "v1"].map(|name| fallback.phase(name, now)), [Phase::Retry, Phase::Cdn]);
        fallback.begin("v0", now);
        let phases = [now + RETRY / 2, now + RETRY].map(|at| fallback.phase("v0", at));
        assert_eq!(phases, [Phase::Tree, Phase::Retry]);
        fallback.end("v0");
        assert_eq!(fallback.phase("v0", now), Phase::Cdn);
    }
}
