//! When a viewer has a use for the tree: while its player takes segments from it, and for a few seconds
//! more.

use std::time::Duration;

use espalier_media::TrackKind;

/// A player that starts gets the whole line until it has loaded nothing for the first of these times,
/// or for the second at most.
const START: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(4));
/// The player may take nothing for so many target durations, and this time.
const PATIENCE: (u32, Duration) = (3, Duration::from_secs(4));
/// The first and the longest pause after the tree had nothing for a player that read the stream. The pause
/// doubles while that lasts.
const USELESS_PAUSE: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(120));

/// How long a viewer that receives no live stream stays without a request, and serves those behind it.
const LINGER: Duration = Duration::from_secs(60);

/// Decides whether the tree is of use to the player. Times are on the engine's clock.
#[derive(Debug, Default)]
pub struct Presence {
    /// The first and the last request for live media, since the player began or resumed.
    requests: Option<(Duration, Duration)>,
    patience: Duration,
    /// The discontinuity sequence of the last request for a variant.
    discontinuity: u64,
    /// Until when the tree counts as useless.
    useless_until: Option<Duration>,
    /// The last such pause, unless the tree has been of use since.
    pause: Duration,
    loaded_at: Option<Duration>,
    lingers_until: Option<Duration>,
    /// The number of requests in a row that the tree has not answered, and the time of the first.
    missed: Option<(u32, Duration)>,
    /// Until when the viewer does not try again, and whether a node can end that.
    barred: Option<(Duration, bool)>,
}

/// Why the tree is of no use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unused {
    /// The player has paused or ended.
    #[error("the player requests no live segments")]
    Idle,
    /// The player gets everything from its CDN.
    #[error(
        "the tree does not deliver the player's segments; check that `source` is the channel's stream"
    )]
    Useless,
}

impl Presence {
    pub(crate) fn requested(&mut self, target: Duration, now: Duration) {
        let first = self.requests.filter(|_| self.is_playing(now)).map_or(now, |it| it.0);
        (self.requests, self.patience) = (Some((first, now)), target * PATIENCE.0 + PATIENCE.1);
        self.missed.get_or_insert((0, now)).0 += 1;
    }

    /// Records whether the last request was behind live, or in a stream that has ended.
    pub(crate) fn set_lingering(&mut self, lingers: bool, now: Duration) {
        self.lingers_until = lingers.then_some(now + LINGER);
        self.missed.take_if(|_| lingers);
    }

    /// Gives the tree another chance after each discontinuity, which may be the end of an ad break.
    pub(crate) fn entered(&mut self, kind: TrackKind, discontinuity: u64) {
        if kind == TrackKind::Variant
            && std::mem::replace(&mut self.discontinuity, discontinuity) != discontinuity
        {
            (self.missed, self.useless_until) = (None, None);
        }
    }

    /// Returns whether the tree has lately had nothing for the player.
    pub fn is_useless(&mut self, now: Duration) -> bool {
        if self.useless_until.take_if(|until| now >= *until).is_some() {
            self.missed = None;
        }
        let is_too_long = |(count, since)| count > PATIENCE.0 && now > since + self.patience;
        if self.useless_until.is_none() && self.missed.is_some_and(is_too_long) {
            self.pause = (self.pause * 2).clamp(USELESS_PAUSE.0, USELESS_PAUSE.1);
            self.useless_until = Some(now + self.pause);
        }
        self.useless_until.is_some()
    }

    /// Records that media have arrived from the CDN.
    pub(crate) fn loaded(&mut self, now: Duration) {
        self.loaded_at = Some(now);
    }

    /// Records that the tree has answered a request, or is new, or costs nothing.
    pub fn taken(&mut self) {
        self.missed = None;
    }

    /// Records that the player has got the signed bytes, so that the tree is of use again.
    pub(crate) fn proved(&mut self) {
        (self.missed, self.useless_until, self.pause) = (None, None, Duration::ZERO);
    }

    /// Returns whether the player has lately requested media.
    #[must_use]
    pub fn is_playing(&self, now: Duration) -> bool {
        self.requests.is_some_and(|(_, last)| now < last + self.patience)
    }

    /// Returns whether a viewer outside the tree may try to join it.
    #[must_use]
    pub fn may_join(&self, now: Duration) -> bool {
        let has_started = self.requests.is_some_and(|(first, last)| {
            now >= first + START.1
                || self.lingers_until.is_some() && self.loaded_at >= Some(first)
                || self.loaded_at.is_some_and(|at| at >= last && now >= at + START.0)
        });
        let until = self.barred.map(|it| it.0).max(self.useless_until);
        has_started && self.is_playing(now) && Some(now) >= until
    }

    /// Decides whether a viewer in the tree stays.
    ///
    /// # Errors
    /// The reason to leave.
    pub fn stay(&mut self, now: Duration) -> Result<(), Unused> {
        if !self.is_playing(now) && Some(now) > self.lingers_until {
            Err(Unused::Idle)
        } else if self.is_useless(now) {
            Err(Unused::Useless)
        } else {
            Ok(())
        }
    }

    /// Keeps the viewer out until a time, or until the node that has refused it would admit it.
    pub fn bar(&mut self, until: Duration, is_by_node: bool) {
        self.barred = Some((until, is_by_node));
    }

    /// Records that a node would let the viewer in.
    pub fn admitted(&mut self) {
        self.barred.take_if(|(_, is_by_node)| *is_by_node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Duration = Duration::from_secs(2);

    #[test]
    fn a_starting_player_has_the_line_and_a_silent_one_leaves() {
        let (mut presence, zero) = (Presence::default(), Duration::from_secs(100));
        let at = |ms| zero + Duration::from_millis(ms);
        assert!(!presence.may_join(zero));
        presence.requested(TARGET, zero);
        assert_eq!([3_900, 4_000].map(|ms| presence.may_join(at(ms))), [false, true]);
        presence.loaded(at(500));
        assert_eq!([600, 700].map(|ms| presence.may_join(at(ms))), [false, true]);
        assert_eq!([9_900, 10_100].map(|ms| presence.stay(at(ms))), [Ok(()), Err(Unused::Idle)]);
    }

    #[test]
    fn a_tree_with_other_bytes_is_left_for_ever_longer_whatever_the_node_says() {
        let mut presence = Presence::default();
        let (mut left_at, mut pauses) = (None, Vec::new());
        for now in (0..250).map(|number| TARGET * number) {
            presence.requested(TARGET, now);
            presence.admitted();
            if presence.stay(now) == Err(Unused::Useless) {
                assert!(!presence.may_join(now));
                left_at.get_or_insert(now);
            } else {
                pauses.extend(left_at.take().map(|at| (now - at).as_secs()));
            }
        }
        assert_eq!(pauses, [8, 16, 32, 64, 120, 120]);
    }
}
