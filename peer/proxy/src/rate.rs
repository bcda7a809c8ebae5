//! Estimates the viewer's bandwidth, and decides whether the tree may use it.
//!
//! A player chooses its rendition by how long its requests take, so answers from memory are paced at this
//! estimate. Only the player's own downloads of video set it: peers send at their own rate, and a data channel
//! delivers in bursts after a loss.

use std::time::Duration;

use crate::whole_ms;

/// The bandwidth that does not limit the player, as a multiple of the next better bitrate.
const HEADROOM_BETTER: f64 = 2.0;
/// The same for a player at the best rendition, as a multiple of its bitrate.
const HEADROOM_BEST: f64 = 1.5;
/// Below this multiple of the lowest bitrate, a viewer can only gain from sharing, as in a crowded office.
const HEADROOM_STARVED: f64 = 1.2;
/// A player that has this multiple of the next better bitrate, and does not switch up, has a limit of its own.
const HEADROOM_AMPLE: f64 = 4.0;
/// A download that is so much faster than the last one shows that the connection has changed.
const JUMP: f64 = 2.0;
/// How long a player's own estimate needs to follow such a change.
pub(crate) const SETTLING: Duration = Duration::from_secs(30);
/// Data that arrives while the device is busy seems faster than it was.
const LEAST_TIME: Duration = Duration::from_millis(20);
/// A viewer that shares on a limited connection takes one in so many objects from the CDN, at least.
const PROBE_EVERY: u32 = 15;
/// The usual wait for a chunk, until the viewer has seen some.
const FIRST_WAIT: Duration = Duration::from_secs(2);
/// What is left of the usual wait after a segment with shorter ones.
const WAIT_DECAY: f64 = 0.8;

/// The bitrates of a rendition and of its neighbours, in bit/s.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rung {
    pub(crate) own: u64,
    pub(crate) lower: Option<u64>,
    pub(crate) better: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Rate {
    /// The estimate, or 0 if there is none.
    bps: f64,
    /// The longest that the player has lately waited for the next chunk of a signed segment.
    pub(crate) usual_wait: Duration,
    earlier_wait: Duration,
    last_bps: f64,
    /// How many downloads in a row were about as fast as the one before.
    confirmed: u32,
    /// When the player's own estimate will have followed the last rise.
    settled_at: Duration,
    measured_at: Option<Duration>,
}

impl Default for Rate {
    fn default() -> Self {
        Self {
            bps: 0.0,
            usual_wait: FIRST_WAIT,
            earlier_wait: FIRST_WAIT,
            last_bps: 0.0,
            confirmed: 0,
            settled_at: Duration::ZERO,
            measured_at: None,
        }
    }
}

impl Rate {
    /// Records a download of the player. One that may have `waited` for the encoder cannot lower the estimate.
    pub(crate) fn downloaded(&mut self, bytes: u64, time: Duration, now: Duration, waited: bool) {
        let bps = bytes as f64 * 8_000.0 / whole_ms(time.max(LEAST_TIME)) as f64;
        let has_jumped = bps > self.last_bps * JUMP;
        if has_jumped {
            self.settled_at = now + SETTLING;
        }
        let has_changed = !waited && (has_jumped || bps < self.last_bps / JUMP);
        self.confirmed = if has_changed { 0 } else { self.confirmed.saturating_add(1) };
        self.bps = if waited {
            self.bps.max(bps)
        } else if has_jumped {
            bps
        } else {
            2.0 / (1.0 / bps + 1.0 / self.last_bps)
        };
        self.last_bps = bps;
        self.measured_at = Some(now);
    }

    /// Records the longest wait for a chunk of one segment.
    pub(crate) fn waited(&mut self, time: Duration) {
        self.earlier_wait = self.usual_wait;
        self.usual_wait = time.max(self.usual_wait.mul_f64(WAIT_DECAY));
    }

    /// Discards the estimate, because a download is late or the player has switched down.
    pub(crate) fn fell(&mut self) {
        self.bps = 0.0;
        self.last_bps = 0.0;
        // The connection caused the last wait, so it says nothing about the peers.
        self.usual_wait = self.usual_wait.min(self.earlier_wait);
    }

    /// Returns whether the tree can deliver a rendition without lowering what the player chooses.
    pub(crate) fn has_room(&self, Rung { own, lower, better }: Rung) -> bool {
        let Some(better) = better else {
            return lower.is_none() || self.reaches(own, HEADROOM_BEST);
        };
        let is_starved = lower.is_none() && self.bps > 0.0 && !self.reaches(own, HEADROOM_STARVED);
        // Small segments pass a shaper in a burst, and a player that is still settling soon leaves the rendition.
        let is_settled = self.measured_at.unwrap_or_default() >= self.settled_at;
        let headroom = if is_settled { HEADROOM_BETTER } else { HEADROOM_AMPLE };
        is_starved || self.reaches(better, headroom)
    }

    /// Returns whether the player is about to switch up, which any wait would delay.
    pub(crate) fn is_climbing(&self, rung: Rung, now: Duration) -> bool {
        now < self.settled_at
            && rung.better.is_some_and(|better| self.reaches(better, HEADROOM_BETTER))
    }

    /// Returns whether to leave an object to the CDN, to see whether a better rendition has come within reach.
    pub(crate) fn needs_probe(&mut self, rung: Rung, duration: Duration, now: Duration) -> bool {
        let measured_at = *self.measured_at.get_or_insert(now);
        // A new estimate may come from one lost packet or one burst.
        let every = 2_u32.saturating_pow(self.confirmed).min(PROBE_EVERY);
        rung.better.is_some_and(|better| !self.reaches(better, HEADROOM_AMPLE))
            && now - measured_at > duration.saturating_mul(every)
    }

    /// Returns how long the CDN would need for so many bytes, which play for this `duration`.
    pub(crate) fn time_for(&self, length: u64, duration: Duration) -> Duration {
        let estimated = Duration::try_from_secs_f64(length as f64 * 8.0 / self.bps);
        estimated.unwrap_or(duration / 4)
    }

    fn reaches(&self, bitrate: u64, headroom: f64) -> bool {
        self.bps >= bitrate as f64 * headroom
    }
}
