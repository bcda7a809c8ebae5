//! Learns when the next statement about a track is due.
//!
//! It is usually due after the duration of the newest segment. But if a CDN caches the playlist for
//! longer than that, several statements arrive together after a longer pause. One long pause is a
//! fault; after two in a row, the next one is expected too.

use core::time::Duration;

/// The shortest and the longest time in which a statement is due.
const LIMITS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));

/// The times at which statements about new segments have arrived.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rhythm {
    /// When the newest segment's descriptor arrived, and the segment's duration.
    newest: Option<(Duration, Duration)>,
    /// The last two pauses between groups of descriptors.
    pauses: [Duration; 2],
}

impl Rhythm {
    /// Records the descriptor of a newer segment.
    pub(crate) fn note(&mut self, duration: Duration, now: Duration) {
        let before = self.newest.replace((now, duration));
        let pause = before.map(|(at, _)| now.saturating_sub(at));
        if let Some(pause) = pause.filter(|pause| *pause >= duration * 3 / 4) {
            self.pauses = [pause, self.pauses[0]];
        }
    }

    /// Returns when the next descriptor is due; `None` before the first one.
    pub(crate) fn due(&self) -> Option<Duration> {
        let (at, duration) = self.newest?;
        let usual = self.pauses[0].min(self.pauses[1]).min(LIMITS.1);
        // Shorter pauses are the usual variation, for which the grace period allows.
        let pause = if usual > duration * 3 / 2 { usual } else { duration };
        Some(at + pause.max(LIMITS.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_pause_is_expected_only_after_two_of_them() {
        for (arrivals, due) in [
            (&[0, 2, 4][..], 6),
            (&[0, 0, 0], 2),
            (&[0, 2, 12, 12, 12], 14),
            (&[0, 10, 10, 10, 20, 20, 21], 31),
            (&[0, 10, 20, 22], 24),
            (&[0, 100, 200], 230),
        ] {
            let mut rhythm = Rhythm::default();
            for at in arrivals {
                rhythm.note(Duration::from_secs(2), Duration::from_secs(*at));
            }
            assert_eq!(rhythm.due(), Some(Duration::from_secs(due)), "{arrivals:?}");
        }
    }
}
