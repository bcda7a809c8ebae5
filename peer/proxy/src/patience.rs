//! How long a player's request waits for the tree.
//!
//! An object that is not signed yet is awaited until the CDN would only just be in time, within a limit. After
//! that, the relay engine has the deadline, and decides when to ask the CDN. The request itself is given up only
//! if the chunks stop, or if they are late and the player could switch down.
//!
//! Browsers have one more input, because the script cannot hide a wait from its player. This proxy can, by
//! holding the playlist back.

use std::time::Duration;

use espalier_media::Descriptor;

use crate::rate::{Rate, Rung};

/// How often a request that waits is judged anew.
pub(crate) const GLANCE: Duration = Duration::from_millis(100);
/// How much buffer must be left when the CDN is asked, apart from the time for the request.
const RESERVE: Duration = Duration::from_millis(500);
/// How long a player may wait for a descriptor, in durations of the object.
const LONGEST_FIXED: f64 = 2.0;
/// The same if it could switch down, which it does if it takes the wait for a slow connection.
const LONGEST_ADAPTIVE: f64 = 0.6;
/// If the chunks have not come after so many durations, the connection is slow.
const LONGEST_LATE: f64 = 1.0;
/// The shortest of these limits. Players request parts before they exist.
const LEAST_LIMIT: Duration = Duration::from_secs(1);
/// If the wait is hidden from the player, this share of its buffer counts as the object's duration.
const HIDDEN_SHARE: f64 = 0.7;
/// A collapsed connection first shows as a silence this much longer than usual.
const SILENCE: Duration = Duration::from_millis(300);
/// A request for a part goes to the CDN if the relay engine makes no progress for this long.
const WATCHDOG_PART: Duration = Duration::from_millis(1_500);
/// The same for a segment.
const WATCHDOG_SEGMENT: Duration = Duration::from_secs(6);
/// While the CDN is spared, the relay engine has the last resort. The watchdog only guards against its faults.
const WATCHDOG_SPARING: Duration = Duration::from_secs(20);
/// A full CDN is probed so many times less often. An office can stay full, and its players must still climb.
pub(crate) const RARER_PROBES: u32 = 30;

/// The situation of one request at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Patience<'a> {
    pub(crate) rate: &'a Rate,
    pub(crate) rung: Rung,
    /// The time until the player needs the object, if that is known.
    pub(crate) buffer: Option<Duration>,
    /// Whether the CDN would not help with a late object.
    pub(crate) spares_cdn: bool,
    /// Behind live, the relay engine decides how much of the buffer to spend.
    pub(crate) is_shifted: bool,
}

impl Patience<'_> {
    /// Returns how long the tree may still take for an object like this one.
    pub(crate) fn time_left(&self, object: &Descriptor, waited: Duration) -> Duration {
        if self.spares_cdn {
            return self.limit(object, LONGEST_FIXED).saturating_sub(waited);
        }
        let from_cdn = self.time_for(object).min(object.duration / 2);
        let spare = self.buffer.unwrap_or(Duration::MAX).saturating_sub(from_cdn + RESERVE);
        let longest = if self.rung.lower.is_some() { LONGEST_ADAPTIVE } else { LONGEST_FIXED };
        spare.min(self.limit(object, longest).saturating_sub(waited))
    }

    /// Returns the deadline for the relay engine.
    pub(crate) fn within(&self, object: &Descriptor, waited: Duration) -> Option<Duration> {
        if self.spares_cdn || self.is_shifted || is_part(object) {
            return self.buffer;
        }
        // The engine allows for the time that the CDN needs, and finishes half a segment early to protect the
        // buffer. Neither may shorten a wait that is limited only for the sake of the player's estimate.
        let margin = self.time_for(object).saturating_add(RESERVE.max(object.duration / 2));
        Some(self.buffer?.min(self.time_left(object, waited).saturating_add(margin)))
    }

    /// Returns how long the relay engine may make no progress with an object.
    pub(crate) fn watchdog(&self, object: &Descriptor) -> Duration {
        if self.spares_cdn {
            WATCHDOG_SPARING
        } else if is_part(object) {
            WATCHDOG_PART
        } else {
            WATCHDOG_SEGMENT
        }
    }

    /// Returns whether the object's progress shows a slow connection in time for the player to switch down.
    pub(crate) fn is_watched(&self, object: &Descriptor) -> bool {
        self.rung.lower.is_some() && !is_part(object)
    }

    /// Returns whether the CDN should take over, after this time in all and this longest `silence`.
    pub(crate) fn is_late(&self, object: &Descriptor, waited: Duration, silence: Duration) -> bool {
        let is_silent = silence > SILENCE + self.rate.usual_wait;
        let is_overdue = waited > self.limit(object, LONGEST_LATE);
        self.is_watched(object) && !self.spares_cdn && (is_silent || is_overdue)
    }

    fn limit(&self, object: &Descriptor, longest: f64) -> Duration {
        let hidden = self.buffer.unwrap_or_default().mul_f64(HIDDEN_SHARE);
        let limit = object.duration.max(hidden).as_secs_f64() * longest;
        Duration::try_from_secs_f64(limit).unwrap_or(Duration::MAX).max(LEAST_LIMIT)
    }

    fn time_for(&self, object: &Descriptor) -> Duration {
        self.rate.time_for(object.length, object.duration)
    }
}

fn is_part(object: &Descriptor) -> bool {
    object.key.track.is_parts()
}
