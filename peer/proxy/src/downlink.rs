//! Decides whether the viewer's connection is too narrow for it to receive from the tree.
//!
//! Where the connection limits the player's choice, any wait for a peer and WebRTC's overhead would lower it.
//! The viewer then receives nothing, and the player measures the CDN as without Espalier.
//!
//! ```text
//!   wide ── the estimate has no room, or a download is overdue ──► narrow
//!     ▲                                                              │
//!     └──────────────── a download shows room ───────────────────────┘
//! ```

use std::sync::Arc;
use std::time::Duration;

use espalier_media::Descriptor;

use crate::rate::{Rate, Rung, SETTLING};

/// A connection has room for each segment twice if the CDN sends one in this fraction of its duration.
const TWICE_DIVISOR: u32 = 3;
/// A download is overdue once it is later than estimated by this fraction of its duration.
const OVERDUE_DIVISOR: u32 = 4;

/// What the player loads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load {
    pub(crate) rung: Rung,
    /// Downloads of parts take as long as the encoder does, so they do not show the bandwidth.
    pub(crate) has_parts: bool,
    /// Neither do downloads from a full origin.
    pub(crate) spares_cdn: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Downlink {
    pub(crate) rate: Rate,
    pub(crate) is_narrow: bool,
    /// When a download beside the tree is so late that the connection must be slow.
    pub(crate) overdue_at: Option<Duration>,
    /// When a download last showed that the connection limits the player.
    limited_at: Option<Duration>,
}

impl Downlink {
    /// Records that the player begins to download a segment beside the tree.
    pub(crate) fn watch(&mut self, rung: Rung, duration: Duration, now: Duration) {
        if rung.lower.is_some() {
            let length = rung.own.saturating_mul(crate::whole_ms(duration)) / 8_000;
            let time = self.rate.time_for(length, duration);
            self.overdue_at = Some(time.saturating_add(now + duration / OVERDUE_DIVISOR));
        }
    }

    /// Decides anew after a download of the player. Resuming at another moment would bring the segment that it
    /// is loading. `doubled` are the objects that would come twice, because the viewer is proving its bytes.
    pub(crate) fn measured(&mut self, load: Load, doubled: &[Arc<Descriptor>], now: Duration) {
        self.overdue_at = None;
        if self.is_limited(load) {
            self.limited_at = Some(now);
        }
        // A player that climbs back after a narrow phase soon switches again.
        let was_limited = self.limited_at.is_some_and(|at| now < at + SETTLING);
        let climbs_back = was_limited && self.rate.is_climbing(load.rung, now);
        let fits_twice = |object: &Arc<Descriptor>| {
            self.rate.time_for(object.length, object.duration) < object.duration / TWICE_DIVISOR
        };
        self.is_narrow = climbs_back || !doubled.iter().all(fits_twice);
        self.update(load, now);
    }

    /// Follows the time, and a change of the load.
    pub(crate) fn update(&mut self, load: Load, now: Duration) {
        if self.overdue_at.take_if(|at| now >= *at).is_some() {
            self.rate.fell();
        }
        self.is_narrow = !load.spares_cdn && (self.is_narrow || self.is_limited(load));
    }

    fn is_limited(&self, load: Load) -> bool {
        !load.has_parts && !self.rate.has_room(load.rung)
    }
}
