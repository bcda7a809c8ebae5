//! Decides whether the tree is of use: while the player takes its segments from it, and for a few seconds
//! more.
//!
//! ```text
//!               ┌─ nothing taken, few requests ──► Idle ───── a request for the channel ─┐
//!  taking part ─┼─ nothing taken, many requests ─► Useless ── a pause of 8 to 120 s ─────┼─► taking part
//!               └─ most bytes came late ─────────► Late ───── a pause of 15 to 300 s ────┘
//! ```
//!
//! A discontinuity or a taken segment also ends `Idle` and `Useless`. A pause ends only with a request, so a
//! viewer whose player has stopped stays out.

use std::collections::VecDeque;
use std::time::Duration;

/// The player may take nothing for so many segments, and `TIMEOUT_MARGIN`.
const TIMEOUT_SEGMENTS: u32 = 3;
const TIMEOUT_MARGIN: Duration = Duration::from_secs(4);
/// The tree may have other bytes under the same names only for an ad break, and only another try can tell.
/// The pause doubles with each try that fails.
const FIRST_USELESS_PAUSE: Duration = Duration::from_secs(8);
const MAX_USELESS_PAUSE: Duration = Duration::from_secs(120);
/// Lateness often passes, as when a player refills its buffer after the encoder's restart. But each try
/// costs duplicate bytes, so the pause doubles with each one that fails.
const FIRST_LATE_PAUSE: Duration = Duration::from_secs(15);
const MAX_LATE_PAUSE: Duration = Duration::from_secs(300);
/// How many of the latest segments show whether the tree is too late for the player.
const LATE_WINDOW: usize = 20;
/// How many segments a try after such a pause lasts.
const LATE_TRIAL: usize = 5;
/// How long a viewer that receives no live stream stays without a request, and serves those behind it.
const LINGER: Duration = Duration::from_secs(60);
/// The duration of a segment until the stream has stated it.
const ASSUMED_SEGMENT: Duration = Duration::from_secs(6);

/// Why the tree is of no use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unused {
    /// The player requests none of the channel's segments.
    Idle,
    /// It requests them, but gets everything from its CDN.
    Useless,
    /// It needs most of them before the tree has them, so the viewer receives them twice.
    Late,
}

/// What the tree has lately done for the player.
#[derive(Debug)]
pub struct Participation {
    /// `None` while the viewer takes part.
    unused: Option<Unused>,
    pub(crate) segment: Duration,
    /// When the player last requested a segment of any stream.
    pub(crate) requested_at: Option<Duration>,
    taken_at: Duration,
    /// How many segments with the channel's names the player has requested since.
    missed: u32,
    polled_at: Option<Duration>,
    lingers_until: Duration,
    retry_at: Duration,
    useless_pause: Duration,
    late_pause: Duration,
    /// The lengths of the latest segments. Those that came in time are negative.
    late_bytes: VecDeque<i128>,
}

impl Default for Participation {
    fn default() -> Self {
        Self {
            unused: None,
            segment: ASSUMED_SEGMENT,
            requested_at: None,
            taken_at: Duration::ZERO,
            missed: 0,
            polled_at: None,
            lingers_until: Duration::ZERO,
            retry_at: Duration::ZERO,
            useless_pause: FIRST_USELESS_PAUSE,
            late_pause: FIRST_LATE_PAUSE,
            late_bytes: VecDeque::new(),
        }
    }
}

impl Participation {
    /// Ends a pause and gives the player new time, because the viewer has joined.
    pub fn begin(&mut self, now: Duration) {
        self.unused = None;
        self.polled_at = Some(now);
        self.excused(now);
    }

    /// Gives the player new time, because the tree costs nothing or could not have helped yet.
    pub fn excused(&mut self, now: Duration) {
        self.taken_at = now;
        self.missed = 0;
    }

    /// Records a request for a segment with the names of the channel's.
    pub(crate) fn matched(&mut self, now: Duration) {
        if self.unused == Some(Unused::Idle) {
            self.begin(now);
        }
        self.missed = self.missed.saturating_add(1);
    }

    /// Records that the player has got the signed bytes.
    pub(crate) fn taken(&mut self, now: Duration) {
        self.useless_pause = FIRST_USELESS_PAUSE;
        self.changed(now);
    }

    /// Gives the tree another chance after a discontinuity, which may be the end of an ad break.
    pub(crate) fn changed(&mut self, now: Duration) {
        self.unused.take_if(|unused| *unused != Unused::Late);
        self.excused(now);
    }

    /// Records whether a segment that the tree has came in time.
    pub(crate) fn timed(&mut self, now: Duration, bytes: u64, is_late: bool) {
        if self.late_bytes.len() == LATE_WINDOW {
            self.late_bytes.pop_front();
        }
        let length = i128::from(bytes);
        self.late_bytes.push_back(if is_late { length } else { -length });
        if self.late_bytes.iter().sum::<i128>() <= 0 {
            self.late_pause = FIRST_LATE_PAUSE;
        } else if is_late && self.late_bytes.len() == LATE_WINDOW {
            self.late_bytes.drain(..LATE_TRIAL);
            self.pause(Unused::Late, now + self.late_pause);
            self.late_pause = (self.late_pause * 2).min(MAX_LATE_PAUSE);
        }
    }

    /// Keeps a viewer that receives no live stream, and whose buffer ends at this time, or ends that.
    pub(crate) fn linger(&mut self, played_at: Option<Duration>) {
        self.lingers_until = played_at.map_or(Duration::ZERO, |played_at| played_at + LINGER);
    }

    pub(crate) fn lingers(&self, now: Duration) -> bool {
        now < self.lingers_until
    }

    /// Returns how long the player may take nothing.
    pub(crate) fn timeout(&self) -> Duration {
        self.segment * TIMEOUT_SEGMENTS + TIMEOUT_MARGIN
    }

    /// Begins or ends a pause if that is due. Returns why the tree is of no use now.
    pub fn poll(&mut self, now: Duration, is_in_tree: bool) -> Option<Unused> {
        let timeout = self.timeout();
        // The time in which a device sleeps does not count.
        if self.polled_at.replace(now).is_some_and(|before| now > before + timeout) {
            self.taken_at = now;
        }
        if self.unused.is_some() {
            if self.requested_at >= Some(self.retry_at) {
                self.begin(now);
            }
        } else if is_in_tree && !self.lingers(now) && now > self.taken_at + timeout {
            self.timed_out(now);
        }
        self.unused
    }

    fn timed_out(&mut self, now: Duration) {
        if self.missed < TIMEOUT_SEGMENTS {
            self.pause(Unused::Idle, now + MAX_USELESS_PAUSE);
            return;
        }
        self.pause(Unused::Useless, now + self.useless_pause);
        self.useless_pause = (self.useless_pause * 2).min(MAX_USELESS_PAUSE);
    }

    fn pause(&mut self, unused: Unused, until: Duration) {
        self.unused = Some(unused);
        self.retry_at = until;
    }
}
