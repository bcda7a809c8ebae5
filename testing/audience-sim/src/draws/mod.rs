//! Draws a CDN, a stream and some viewers from independent traits, and runs them with and without Espalier.
//!
//! The viewers have real pages or the engines of native peers, and the real planner arranges them. The signer
//! is a model around the real archive. [`Property`] lists what must hold for every draw.
//!
//! Invariant: both runs of a draw have the same CDN, and viewers who do the same at the same times.

mod cdn;
mod draw;
mod player;
mod properties;
mod run;
mod sharing;
mod signer;
mod stream;
mod viewer;
mod violation;

use std::time::Duration;

use espalier_media::Place;
use espalier_peer_core::{FeedEvent, PeerId};

pub use self::draw::{Act, Ads, Draw, Format, Outage, SecondCdn, Token, Visit};
pub use self::violation::{Property, Violation};
use crate::device::{Reply, Request};

/// What a network asks of a draw's servers.
#[derive(Debug)]
pub(crate) struct Broadcast {
    cdn: cdn::Cdn,
    feeds: signer::Feeds,
}

impl Broadcast {
    pub(crate) fn channel_url(&self) -> String {
        self.cdn.entry(stream::SIGNER)
    }

    pub(crate) fn has_parts(&self) -> bool {
        self.cdn.draw.format == Format::Parts
    }

    pub(crate) fn serve(&mut self, request: &Request, now: Duration) -> Option<Reply> {
        self.cdn.serve(request, now)
    }

    /// Returns what a new feed sends before it has caught up.
    pub(crate) fn open_feed(
        &mut self,
        peer: PeerId,
        serial: u64,
        places: &[Place],
        now: Duration,
    ) -> Vec<FeedEvent> {
        self.feeds.open(peer, serial, places, now)
    }
}
