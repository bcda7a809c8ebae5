//! Compares the two runs of a draw.

use std::ops::Range;
use std::time::Duration;

use espalier_media::archive::ADVANCE;

use super::cdn::Sent;
use super::draw::{Act, Draw};
use super::run::Outcome;
use super::stream::{RATES_BPS, SEGMENT, Variant, second};
use super::violation::{Symptom, Violation};

/// How much longer a player may stall than alone.
const LATER: Duration = Duration::from_secs(1);
/// How many percent more the CDN may send.
const DEARER: u64 = 5;

impl Draw {
    /// Runs the draw with and without Espalier. Returns the first violation with each symptom.
    ///
    /// # Panics
    /// Panics if the planner violates an invariant.
    #[must_use]
    pub fn check(&self) -> Vec<Violation> {
        let alone = self.run(false);
        let with = self.run(true);
        assert_eq!(self.wrong_answer(&alone), None, "the CDN alone fails in {self:?}");
        let wrong = self.wrong_answer(&with);
        let [at_start, later] = self.unshared(&with);
        let found = [
            wrong.map(|detail| self.violation(&Symptom::WrongAnswer, detail)),
            self.longer_stall(&with, &alone),
            self.foreign_ad(&with),
            self.higher_cost(&with, &alone),
            at_start,
            self.stale_verdict(&with),
            later,
        ];
        found.into_iter().flatten().collect()
    }

    /// Runs the draw with Espalier. Returns how many whole segments the last viewer has read from the CDN.
    #[must_use]
    pub fn segments_read_by_last_viewer(&self) -> usize {
        let is_whole = |sent: &&Sent| sent.length == self.bytes(sent.content).len() as u64;
        let sent = self.run(true).sent;
        sent.iter().filter(|sent| sent.to == self.visits.len() as u64).filter(is_whole).count()
    }

    fn wrong_answer(&self, outcome: &Outcome) -> Option<String> {
        let is_cdns = |(time, status): &&(Range<Duration>, Option<u16>)| {
            self.outage.as_ref().is_some_and(|outage| {
                let overlaps =
                    time.start < second(outage.time.end) && time.end >= second(outage.time.start);
                overlaps && *status == (!outage.hangs).then_some(503)
            })
        };
        outcome.seen.iter().find_map(|(user, seen)| {
            let error = seen.errors.iter().find(|error| !is_cdns(error));
            let error = error
                .map(|(time, status)| format!("the request of {time:.1?} ended with {status:?}"));
            let idle = seen.plays.is_empty().then(|| "nothing has played".to_owned());
            Some(format!("user{user}: {}", seen.faults.first().cloned().or(error).or(idle)?))
        })
    }

    /// How long a player stalls while its CDN fails depends on when it last got a segment, and the smallest delay
    /// changes that. So it is also compared with players that begin alone up to a segment later.
    fn longer_stall(&self, with: &Outcome, alone: &Outcome) -> Option<Violation> {
        let stalls = |outcome: &Outcome| -> Vec<Duration> {
            outcome.seen.iter().map(|(_, seen)| seen.stalled).collect()
        };
        let mut longest = stalls(alone);
        let mut delays_ms = (1..8).map(|step| step * 250).filter(|_| self.outage.is_some());
        loop {
            let mut players = with.seen.iter().zip(&longest);
            let ((user, seen), alone) =
                players.find(|((_, seen), alone)| seen.stalled > **alone + LATER)?;
            let Some(delay_ms) = delays_ms.next() else {
                let stalled = seen.stalled;
                let detail =
                    format!("user{user} stalls for {stalled:.1?}, and alone for {alone:.1?}");
                return Some(self.violation(&Symptom::Stall { longer: stalled - *alone }, detail));
            };
            let mut later = self.clone();
            later.visits.iter_mut().for_each(|visit| visit.start_ms += delay_ms);
            for (longest, stalled) in longest.iter_mut().zip(stalls(&later.run(false))) {
                *longest = stalled.max(*longest);
            }
        }
    }

    fn higher_cost(&self, with: &Outcome, alone: &Outcome) -> Option<Violation> {
        let mut acts = self.visits.iter().flat_map(|visit| &visit.acts);
        let is_shifted = self.is_recording || acts.any(|(_, act)| matches!(act, Act::Seek(_)));
        let segments = ADVANCE * (self.visits.len() as u64 - 1).isqrt();
        let archived = if is_shifted { segments * SEGMENT.as_secs() } else { 0 };
        // When the run ends, a root has downloaded what its delayed playlist has yet to list.
        let advance = (archived + self.delay) * RATES_BPS[0] / 8;
        let most = alone.cdn_bytes * (100 + DEARER) / 100 + advance;
        let percent = with.cdn_bytes * 100 / alone.cdn_bytes;
        let detail = format!("the CDN sends {percent} %");
        (with.cdn_bytes > most).then(|| self.violation(&Symptom::Cost { percent }, detail))
    }

    fn stale_verdict(&self, outcome: &Outcome) -> Option<Violation> {
        let user = outcome.marked.first().filter(|_| !self.is_watermarked)?;
        let detail = format!("user{user} still says that the stream is marked");
        Some(self.violation(&Symptom::StaleMark, detail))
    }

    fn foreign_ad(&self, outcome: &Outcome) -> Option<Violation> {
        let is_foreign =
            |sent: &&Sent| matches!(sent.content.variant, Variant::Ad(user) if user != sent.to);
        let user = outcome.sent.iter().find(is_foreign)?.to;
        Some(
            self.violation(
                &Symptom::ForeignAd { user },
                format!("user{user} downloads another's ad"),
            ),
        )
    }
}
