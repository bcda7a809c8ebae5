//! Decides when to poll a media playlist.
//!
//! Intuition: a live origin adds segments at intervals that match their durations. Once the time at
//! which one segment appeared is known with some uncertainty, the next one can be predicted. A few
//! polls around the predicted time then find a segment sooner than many evenly spaced polls. Each
//! find shrinks the interval between the last poll without the segment and the first poll with it,
//! and thereby the uncertainty.
//!
//! Rule: the first poll of a cycle is sent at the predicted time minus the uncertainty. The next
//! polls follow at short intervals, and later ones at intervals of a fifth of the target duration.
//! No period of one target duration contains more than [`POLLS_PER_TARGET`] polls.
//!
//! A low-latency origin holds a request until it can answer it with the requested segment. For such
//! an origin, a cycle has a single poll, which is sent slightly earlier. If the origin lists parts,
//! there is always a request in flight.
//!
//! Rejected: polling at intervals of half the target duration, as players do. With segments of two
//! seconds, that finds them one second late on average.
//!
//! This module does not read playlists and does not check their numbering.

use std::collections::VecDeque;
use std::time::Duration;

/// The maximum number of polls in any period of one target duration.
const POLLS_PER_TARGET: usize = 5;
/// The shortest interval between the polls around a predicted time, in seconds.
const CLOSEST: f64 = 0.040;
/// If the first poll of a cycle finds the segment, the segment may have appeared this much earlier,
/// in seconds.
const UNSEEN: f64 = 0.080;
/// How much earlier a poll is sent if the origin holds requests, in seconds.
const EARLY: f64 = 0.200;
/// The time that an answer is assumed to take from the origin to the signer.
const ON_THE_WAY: Duration = Duration::from_millis(20);
/// Above this uncertainty, in seconds, a cycle only halves it and does not search the whole range,
/// if polls are scarce.
const WIDE: f64 = 0.100;
/// The lowest uncertainty, in seconds, which is assumed even for a perfectly regular origin.
const LEAST_UNCERTAINTY: f64 = 0.020;
/// The fraction of a measured deviation by which the prediction is corrected.
const GAIN: f64 = 0.3;
/// The longest time for which a cache is expected to keep a playlist, in seconds.
const LONGEST_CACHED: f64 = 30.0;
/// The shortest wait after a failed poll.
const SHORTEST_BACK_OFF: Duration = Duration::from_millis(250);
/// The longest wait between polls.
const LONGEST_BACK_OFF: Duration = Duration::from_secs(5);

/// The poll schedule of one playlist.
#[derive(Debug)]
pub(crate) struct PollSchedule {
    target: Duration,
    /// The times at which the last polls were sent, oldest first.
    sent: VecDeque<Duration>,
    next: Duration,
    /// The time since which polls have been failing, or since which the origin has reported the end
    /// of the stream.
    trouble: Option<Duration>,
    /// The time at which the newest segment was found.
    found: Option<Duration>,
    /// The time at which the last poll without a new segment was sent, if there was one since the
    /// newest segment was found.
    absent: Option<Duration>,
    /// The total duration of the segments that were listed since the start, in seconds.
    media: f64,
    /// The average duration of a segment, in seconds.
    usual: f64,
    /// The duration of the segments that were found last, in seconds.
    last_found: f64,
    rhythm: Option<Rhythm>,
    /// Whether the origin has reported the end of the stream.
    ended: bool,
    /// Whether the origin holds requests until there is something new.
    holds: bool,
}

/// The relation between media time and local time.
#[derive(Debug, Clone, Copy)]
struct Rhythm {
    /// The local time at which a segment appears minus its media time, in seconds.
    offset: f64,
    /// The maximum expected error of a prediction, in seconds in either direction.
    uncertainty: f64,
    /// The average error of predictions beyond the uncertainty, in seconds.
    jitter: f64,
}

impl PollSchedule {
    /// Creates a schedule whose first poll is due immediately.
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            target: Duration::from_secs(2),
            sent: VecDeque::new(),
            next: now,
            trouble: None,
            found: None,
            absent: None,
            media: 0.0,
            usual: 0.0,
            last_found: 0.0,
            rhythm: None,
            ended: false,
            holds: false,
        }
    }

    /// Sets whether the origin holds requests until there is something new.
    pub(crate) fn holds(&mut self, holds: bool) {
        self.holds = holds;
    }

    /// Returns the time at which the next poll is due.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// Returns when the next poll is due if there is at most one in a target duration.
    pub(crate) fn next_for_a_player(&self) -> Duration {
        let earliest = self.sent.back().map(|last| *last + self.target);
        self.next.max(earliest.unwrap_or_default())
    }

    /// Returns the target duration on which the schedule is based.
    pub(crate) fn target(&self) -> Duration {
        self.target
    }

    /// Returns whether the next segment should already have appeared.
    pub(crate) fn is_late(&self, now: Duration) -> bool {
        match self.rhythm {
            Some(rhythm) => now.as_secs_f64() > self.due(&rhythm) + rhythm.uncertainty,
            None => true,
        }
    }

    /// Returns whether the playlist should have changed long ago. If it brought several segments at
    /// once the last time, a cache may keep it for as long as these last.
    pub(crate) fn is_frozen(&self, now: Duration) -> bool {
        let pause = self.usual.max(self.last_found.min(LONGEST_CACHED));
        let patience = Duration::from_secs_f64(pause) + self.target.mul_f64(1.5);
        !self.ended && self.found.is_some_and(|found| now > found + patience)
    }

    /// Records that a poll was sent.
    pub(crate) fn sent(&mut self, now: Duration) {
        self.sent.push_back(now);
        if self.sent.len() > POLLS_PER_TARGET {
            self.sent.pop_front();
        }
    }

    /// Records that the origin held the current answer until a new segment appeared. The segment
    /// therefore appeared just now.
    pub(crate) fn was_held(&mut self, now: Duration) {
        self.absent = Some(now.saturating_sub(ON_THE_WAY));
    }

    /// Records that the playlist requested at `sent` lists new segments with these durations.
    pub(crate) fn found(
        &mut self,
        target: Duration,
        new: &[Duration],
        sent: Duration,
        now: Duration,
    ) {
        self.target = target;
        self.trouble = None;
        self.ended = false;
        let first = self.found.is_none();
        self.last_found = new.iter().map(Duration::as_secs_f64).sum();
        self.media += self.last_found;
        self.usual = usual(new, self.usual);
        if first {
            // The times at which the first segments appeared are unknown.
            (self.media, self.last_found) = (0.0, 0.0);
        } else {
            self.learn(new.len(), sent, now);
        }
        self.found = Some(now);
        self.absent = None;
        self.plan(now);
    }

    /// Records that the playlist requested at `sent` lists nothing new.
    pub(crate) fn unchanged(&mut self, sent: Duration, now: Duration) {
        self.trouble = None;
        self.absent = Some(sent);
        self.plan(now);
    }

    /// Makes the next poll due immediately. The origin will hold it until there is something new.
    pub(crate) fn at_once(&mut self, now: Duration) {
        self.trouble = None;
        self.next = now;
    }

    /// Records that a poll failed or that its answer cannot be used.
    pub(crate) fn failed(&mut self, now: Duration) {
        self.absent = None;
        let since = *self.trouble.get_or_insert(now);
        self.plan_at(now + back_off(now - since));
    }

    /// Records that the origin has ended the stream. Polling continues, because the origin may
    /// resume it.
    pub(crate) fn ended(&mut self, now: Duration) {
        let since = if self.ended { self.trouble } else { None }.unwrap_or(now);
        self.trouble = Some(since);
        self.ended = true;
        self.plan_at(now + back_off(now - since).max(self.target / 4));
    }

    /// Plans another poll soon, because the last answer was doubtful.
    pub(crate) fn doubtful(&mut self, now: Duration) {
        self.trouble = None;
        self.absent = None;
        self.plan_at(now + self.target / 5);
    }

    /// Discards everything that was learnt, because the origin has restarted its numbering.
    pub(crate) fn forget(&mut self) {
        self.found = None;
        self.absent = None;
        self.rhythm = None;
        self.media = 0.0;
    }

    /// Updates the prediction with the interval in which the newest segment appeared.
    fn learn(&mut self, count: usize, sent: Duration, now: Duration) {
        let hit = now.as_secs_f64();
        // If the cycle's first poll found the segment, no earlier poll limits the interval. It then
        // begins at the earliest time that was considered possible.
        let unseen = sent.as_secs_f64() - UNSEEN;
        let possible = self
            .rhythm
            .map_or(unseen, |known| unseen.min(known.offset + self.media - known.uncertainty));
        let miss = self.absent.map_or(possible, |absent| absent.as_secs_f64());
        let (middle, half) = (f64::midpoint(miss, hit), (hit - miss).max(0.0) / 2.0);
        let measured = middle - self.media;
        let rhythm = match self.rhythm {
            // A single segment close to its predicted time corrects the prediction. In all other
            // cases the rhythm has changed and is determined anew.
            Some(known) if count == 1 && (measured - known.offset).abs() < self.usual / 2.0 => {
                let deviation = measured - known.offset;
                // If the interval contains the prediction, the prediction counts as correct.
                let error = (deviation.abs() - half).max(0.0);
                // Only the part of the error that exceeds the uncertainty is caused by the origin.
                let miss = (error - known.uncertainty).max(0.0);
                let jitter = known.jitter + GAIN * (miss - known.jitter);
                let gain = if half < known.uncertainty { 1.0 } else { GAIN };
                let narrowed = half.min(known.uncertainty).max(known.uncertainty / 2.0);
                Rhythm {
                    offset: known.offset + deviation * gain,
                    uncertainty: narrowed.max(3.0 * jitter).max(LEAST_UNCERTAINTY),
                    jitter,
                }
            }
            _ => Rhythm { offset: measured, uncertainty: half.max(LEAST_UNCERTAINTY), jitter: 0.0 },
        };
        self.rhythm =
            Some(Rhythm { uncertainty: rhythm.uncertainty.min(self.usual / 2.0), ..rhythm });
    }

    /// Returns the local time at which the next segment should appear, in seconds.
    fn due(&self, rhythm: &Rhythm) -> f64 {
        rhythm.offset + self.media + self.usual
    }

    fn plan(&mut self, now: Duration) {
        let spread = self.target / 5;
        let Some(rhythm) = self.rhythm else {
            let frozen = self.frozen_wait(now);
            return self.plan_at(now + frozen.unwrap_or(spread));
        };
        let (due, present) = (self.due(&rhythm), now.as_secs_f64());
        let (first, close) = self.cycle(&rhythm, due);
        let next = if present < first && self.absent.is_none() {
            Duration::from_secs_f64(first)
        } else if present < due + rhythm.uncertainty + close {
            now + Duration::from_secs_f64(close)
        } else {
            now + self.frozen_wait(now).unwrap_or(spread)
        };
        self.plan_at(next);
    }

    /// Returns the time of a cycle's first poll and the interval to the following ones, in seconds.
    fn cycle(&self, rhythm: &Rhythm, due: f64) -> (f64, f64) {
        let wide = rhythm.uncertainty > WIDE;
        if wide && self.usual < 0.97 * self.target.as_secs_f64() {
            // A cycle is shorter than the target duration, to which the poll limit applies, so many
            // polls in this cycle would delay those of the next one. Two polls halve the
            // uncertainty.
            (due, rhythm.uncertainty)
        } else {
            // Four close polls cover the whole range of uncertainty.
            let widest = (self.target / 5).as_secs_f64().max(CLOSEST);
            let early = if self.holds { EARLY } else { 0.0 };
            (due - rhythm.uncertainty - early, (rhythm.uncertainty / 2.0).clamp(CLOSEST, widest))
        }
    }

    /// Returns how long to wait if the playlist is frozen. The wait grows with the duration of the
    /// freeze.
    fn frozen_wait(&self, now: Duration) -> Option<Duration> {
        let found = self.found.filter(|_| self.is_frozen(now))?;
        Some(back_off(now - found).max(self.target / 4))
    }

    /// Plans the next poll at `at`, or later if the limit on polls requires it.
    fn plan_at(&mut self, at: Duration) {
        let budget = (self.sent.len() == POLLS_PER_TARGET)
            .then(|| self.sent.front().map(|oldest| *oldest + self.target))
            .flatten();
        self.next = at.max(budget.unwrap_or(at));
    }
}

/// Returns how long to wait if something has been wrong for the duration `trouble`. The wait is an
/// eighth of that duration, within limits, so a recovery is noticed after at most another eighth of
/// the outage.
pub(crate) fn back_off(trouble: Duration) -> Duration {
    (trouble / 8).clamp(SHORTEST_BACK_OFF, LONGEST_BACK_OFF)
}

/// Updates the running mean of the segment durations, in seconds.
fn usual(new: &[Duration], before: f64) -> f64 {
    new.iter().map(Duration::as_secs_f64).filter(|seconds| *seconds > 0.0).fold(
        before,
        |mean, seconds| {
            if mean == 0.0 { seconds } else { mean + GAIN * (seconds - mean) }
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates an origin that lists a segment every `period` seconds, up to `jitter` seconds
    /// late. Returns the delays in seconds after which segments were found, and the maximum number
    /// of polls in one target duration.
    fn follow(period: f64, target: f64, jitter: f64, segments: u64) -> (Vec<f64>, usize) {
        let appears = |n: u64| {
            let noise = (n.wrapping_mul(2_654_435_761) % 1000) as f64 / 1000.0;
            0.137 + n as f64 * period + noise * jitter
        };
        let rtt = Duration::from_millis(4);
        let target = Duration::from_secs_f64(target);
        let mut schedule = PollSchedule::new(Duration::ZERO);
        let (mut listed, mut late, mut polls) = (None, Vec::new(), Vec::new());
        while listed.is_none_or(|listed| listed < segments) {
            let sent = schedule.next();
            polls.push(sent);
            schedule.sent(sent);
            let sampled = (sent + rtt / 2).as_secs_f64();
            let newest = (0..=segments).take_while(|n| appears(*n) <= sampled).last();
            let now = sent + rtt;
            match (newest, listed) {
                (Some(newest), before) if before.is_none_or(|before| newest > before) => {
                    late.push(now.as_secs_f64() - appears(newest));
                    let count = newest - before.unwrap_or(0);
                    let new = vec![
                        Duration::from_secs_f64(period);
                        usize::try_from(count.max(1)).expect("few")
                    ];
                    schedule.found(target, &new, sent, now);
                    listed = Some(newest);
                }
                _ => schedule.unchanged(sent, now),
            }
        }
        let most = polls.iter().map(|start| {
            polls.iter().filter(|poll| (*start..*start + target).contains(*poll)).count()
        });
        (late, most.max().unwrap_or(0))
    }

    fn p95(mut late: Vec<f64>) -> f64 {
        late.sort_by(f64::total_cmp);
        late[late.len() * 95 / 100]
    }

    #[test]
    fn regular_origins_are_found_within_a_tenth_of_a_second() {
        for (period, target, jitter) in [
            (2.0, 2.0, 0.0),
            (2.0, 2.0, 0.02),
            (2.0, 2.0, 0.05),
            (2.002, 2.0, 0.01),
            (1.92, 2.0, 0.01),
            (6.0, 6.0, 0.03),
            (4.0, 5.0, 0.0),
            (1.0, 1.0, 0.01),
        ] {
            let (late, most) = follow(period, target, jitter, 400);
            let p95 = p95(late);
            println!("{period} {target} {jitter}: p95 {p95:.3} polls {most}");
            assert!(p95 <= 0.1, "p95 {p95:.3} s at {period} {target} {jitter}");
            assert!(most <= POLLS_PER_TARGET, "{most} polls at {period} {target} {jitter}");
        }
    }

    #[test]
    fn an_irregular_origin_gets_no_more_polls() {
        let (late, most) = follow(2.0, 2.0, 1.5, 400);
        assert!(most <= POLLS_PER_TARGET, "{most}");
        let p95 = p95(late);
        assert!(p95 <= 1.0, "p95 {p95:.3} s");
    }

    #[test]
    fn failures_back_off_to_a_bound() {
        let mut schedule = PollSchedule::new(Duration::ZERO);
        let mut waits = Vec::new();
        while schedule.next() < Duration::from_secs(120) {
            let now = schedule.next();
            schedule.sent(now);
            schedule.failed(now);
            waits.push(schedule.next() - now);
        }
        assert_eq!(waits[0], SHORTEST_BACK_OFF);
        assert_eq!(waits.last(), Some(&LONGEST_BACK_OFF));
        assert!(waits.len() < 60, "{}", waits.len());
    }

    #[test]
    fn an_ended_stream_is_requested_less_and_less_often() {
        let mut schedule = PollSchedule::new(Duration::ZERO);
        let second = Duration::from_secs(1);
        schedule.sent(Duration::ZERO);
        schedule.found(2 * second, &[2 * second], Duration::ZERO, Duration::ZERO);
        schedule.ended(Duration::ZERO);
        assert_eq!(schedule.next(), second / 2);
        while schedule.next() < 60 * second {
            let now = schedule.next();
            schedule.sent(now);
            schedule.ended(now);
        }
        let last = schedule.next();
        schedule.ended(last);
        assert_eq!(schedule.next() - last, LONGEST_BACK_OFF);
        assert!(!schedule.is_frozen(60 * second));
    }

    #[test]
    fn a_frozen_origin_is_polled_less_and_less() {
        let second = Duration::from_secs(1);
        let mut schedule = PollSchedule::new(Duration::ZERO);
        schedule.sent(Duration::ZERO);
        schedule.found(2 * second, &[2 * second], Duration::ZERO, Duration::ZERO);
        let mut polls = Vec::new();
        while schedule.next() < 100 * second {
            let now = schedule.next();
            schedule.sent(now);
            schedule.unchanged(now, now);
            polls.push(now);
        }
        assert!(!schedule.is_frozen(4 * second));
        assert!(schedule.is_frozen(6 * second));
        let last = polls.len() - 1;
        assert_eq!(polls[last] - polls[last - 1], LONGEST_BACK_OFF);
        assert!(polls.len() < 60, "{}", polls.len());
    }
}
