//! Counts what the viewer sees, from the states of its player. Pure. `web/client/src/players/playback.ts`
//! counts in the same way.

use std::time::Duration;

use tokio::time::Instant;

/// Shorter waits are no stalls.
const LEAST_STALL: Duration = Duration::from_millis(200);
/// The longest step that is counted.
const MAX_STEP: Duration = Duration::from_secs(2);

/// What a player does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlayerState {
    /// It is paused, seeks or has ended.
    Idle,
    /// It waits for data.
    Waiting,
    /// The picture moves.
    Playing,
}

#[derive(Debug)]
pub(super) struct Playback {
    pub(super) watched: Duration,
    pub(super) first_frame: Option<Duration>,
    pub(super) stalls: u64,
    pub(super) stalled: Duration,
    /// `None` until the app has said it.
    pub(super) state: Option<PlayerState>,
    /// How long the state has lasted, up to `counted_at`.
    lasted: Duration,
    counted_at: Instant,
}

impl Playback {
    pub(super) fn new(now: Instant) -> Self {
        let [watched, stalled, lasted] = [Duration::ZERO; 3];
        Self {
            watched,
            first_frame: None,
            stalls: 0,
            stalled,
            state: None,
            lasted,
            counted_at: now,
        }
    }

    pub(super) fn told(&mut self, state: PlayerState, now: Instant) {
        self.count(false, now);
        if state == PlayerState::Playing {
            let has_waited = self.state == Some(PlayerState::Waiting);
            self.first_frame.get_or_insert(self.lasted * has_waited.into());
        }
        if self.state.replace(state) != Some(state) {
            self.lasted = Duration::ZERO;
        }
    }

    /// Brings the figures up to date. A player whose state is unknown plays while it `reads`.
    pub(super) fn count(&mut self, reads: bool, now: Instant) {
        // This is called several times a second, unless the process is suspended.
        let passed = (now - std::mem::replace(&mut self.counted_at, now)).min(MAX_STEP);
        let is_new = self.lasted < LEAST_STALL;
        self.lasted += passed;
        if self.state.map_or(reads, |it| it == PlayerState::Playing) {
            self.watched += passed;
        } else if self.state == Some(PlayerState::Waiting)
            && self.first_frame.is_some()
            && self.lasted >= LEAST_STALL
        {
            self.stalls += u64::from(is_new);
            self.stalled += if is_new { self.lasted } else { passed };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PlayerState::{Idle, Playing, Waiting};
    use super::*;

    #[test]
    fn the_start_short_waits_and_pauses_are_no_stalls() {
        let (zero, ms) = (Instant::now(), Duration::from_millis);
        let mut playback = Playback::new(zero);
        let states = [Waiting, Playing, Waiting, Playing, Waiting, Waiting, Idle, Playing];
        for (state, at) in
            states.into_iter().zip([100, 500, 1_500, 1_600, 2_000, 2_300, 2_700, 4_000])
        {
            playback.told(state, zero + ms(at));
        }
        let Playback { first_frame, watched, stalls, stalled, .. } = playback;
        assert_eq!((first_frame, watched, stalls, stalled), (Some(ms(400)), ms(1_400), 1, ms(700)));
    }
}
