//! Notices that relaying is too much for a viewer's processor or uplink. The viewer then gives up its
//! children. If its buffer still runs low, it closes all links and reads from the CDN.
//!
//! The processor counts as too busy by its [`Lag`].
//!
//! The line counts as full if all neighbours answer late for a second, which is longer than most dips of
//! Wi-Fi. A narrow uplink can be full although the viewer serves nobody, because links need it for
//! handshakes and acknowledgements.

use core::time::Duration;

use crate::lag::Lag;
use crate::liveness::{PING_AGAIN_AFTER, SILENT_AFTER};
use crate::timing::{REPLANNING, SEPARATION};

/// How much of its part in the tree a viewer has given up.
#[derive(Debug, Default)]
pub(crate) struct Overload {
    pub(crate) lag: Lag,
    /// When the first and the last of the late answers in a row arrived.
    late_answers: Option<(Duration, Duration)>,
    childless_until: Duration,
    alone_until: Duration,
}

impl Overload {
    /// Records that a timer is so `late`.
    pub(crate) fn on_timer(&mut self, late: Duration, now: Duration) {
        self.lag.on_timer(late, now);
        if self.lag.is_busy() {
            self.childless_until = self.childless_until.max(now + SEPARATION);
        }
    }

    /// Records how long a neighbour took to answer a ping. A silence is an outage, and ends the row.
    pub(crate) fn on_answer(&mut self, waited: Duration, now: Duration) {
        // The ping and its answer each pass two busy processors.
        let waited = waited.saturating_sub(self.lag.slack() * 4);
        let first = self.late_answers.map_or(now, |(first, _)| first);
        self.late_answers =
            (PING_AGAIN_AFTER..SILENT_AFTER).contains(&waited).then_some((first, now));
    }

    /// Records that the player is about to stall.
    pub(crate) fn on_low_buffer(&mut self, uplink_is_exhausted: bool, now: Duration) {
        let is_full = self.late_answers.is_some_and(|(first, last)| last >= first + SILENT_AFTER);
        if self.lag.is_busy() || uplink_is_exhausted || is_full {
            self.late_answers = None;
            // A line may carry the links once the children are gone.
            let is_lasting = !self.takes_children(now);
            self.alone_until = now + if is_lasting { SEPARATION } else { REPLANNING };
            self.childless_until = now + SEPARATION * 2;
        }
    }

    pub(crate) fn takes_children(&self, now: Duration) -> bool {
        now >= self.childless_until
    }

    pub(crate) fn keeps_links(&self, now: Duration) -> bool {
        now >= self.alone_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn after(ticks: u32, late_ms: u32, passed_ms: u32) -> (Overload, Duration) {
        let (mut overload, passed) = (Overload::default(), MS * passed_ms);
        (1..=ticks).for_each(|n| overload.on_timer(MS * late_ms, passed * n));
        (overload, passed * ticks)
    }

    #[test]
    fn a_viewer_leaves_if_all_answers_are_late_but_not_for_one_neighbour_or_an_outage() {
        for (answers, apart_ms, stays) in [
            ([20, 300, 700, 250], 500, false),
            ([300, 20, 300, 300], 500, true),
            ([3_000; 4], 500, true),
            ([300, 3_000, 3_000, 300], 500, true),
            ([300; 4], 100, true),
        ] {
            let mut overload = Overload::default();
            (0..).zip(answers).for_each(|(n, ms)| overload.on_answer(MS * ms, MS * apart_ms * n));
            assert!(overload.keeps_links(MS));
            overload.on_low_buffer(false, MS);
            assert_eq!(overload.keeps_links(MS), stays, "{answers:?}");
        }
    }

    #[test]
    fn answers_that_a_full_processor_has_delayed_do_not_show_a_full_line() {
        for (waited_ms, stays) in [(400, true), (800, false)] {
            let (mut overload, now) = after(40, 20, 200);
            (0..4).for_each(|n| overload.on_answer(MS * waited_ms, now + MS * 500 * n));
            overload.on_low_buffer(false, now);
            assert_eq!(overload.keeps_links(now), stays, "{waited_ms}");
        }
    }

    #[test]
    fn a_viewer_with_a_full_line_soon_tries_once_more_without_children() {
        let mut overload = Overload::default();
        overload.on_low_buffer(true, MS);
        let again = MS + REPLANNING;
        assert!(overload.keeps_links(again) && !overload.takes_children(again));
        overload.on_low_buffer(true, again);
        assert!(
            !overload.keeps_links(again + REPLANNING) && overload.keeps_links(again + SEPARATION)
        );
    }

    #[test]
    fn a_busy_viewer_gives_up_its_children_first_and_gets_them_back_last() {
        let (mut overload, now) = after(12, 500, 750);
        assert!(!overload.takes_children(now) && overload.keeps_links(now));
        overload.on_low_buffer(false, now);
        assert!(!overload.keeps_links(now));
        assert!(
            overload.keeps_links(now + SEPARATION) && !overload.takes_children(now + SEPARATION)
        );
        assert!(overload.takes_children(now + SEPARATION * 2));
    }
}
