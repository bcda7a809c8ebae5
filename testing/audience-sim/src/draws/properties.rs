//! Compares the two runs of a draw.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use espalier_media::archive::ADVANCE;

use super::cdn::Sent;
use super::draw::{Act, Draw, Token};
use super::player::{Play, Seen};
use super::run::Outcome;
use super::stream::{BEGIN, Content, RATES_BPS, SEGMENT, SIGNER, Variant};

/// How much longer a player may stall than alone.
const LATER: Duration = Duration::from_secs(1);
/// How many percent more the CDN may send.
const DEARER: u64 = 5;
/// Within so many segments after an event, sharing must be back.
const COMEBACK: u32 = 5;
/// A viewer with credentials shows with so many equal segments that it has no watermark. After other bytes
/// at its start, it needs twice as many.
const PROOFS: u32 = 6;
/// Viewers are neighbours if they request a segment within this time of each other.
const NEAR: Duration = Duration::from_secs(20);

/// What holds for every draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// A player gets the bytes or the error that its CDN would have given it, and no response breaks off.
    SameAnswers,
    /// It stalls at most a second longer than alone.
    NoLater,
    /// Viewers and signer read at most 5 % more from the CDN than the audience alone, apart from one copy of
    /// what is watched live, and from the segments that the archive hashes in advance. Nobody downloads
    /// another's ad, which would count as a view.
    NoDearer,
    /// Five segments after any event, neighbours that play the same bytes read one copy of them. A viewer
    /// that cannot share says why, and says so no longer than it is true.
    SharingComesBack,
}

/// A property that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Which one.
    pub property: Property,
    /// What was seen.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.property, self.detail)
    }
}

impl Draw {
    /// Runs the draw with and without Espalier. Returns the first violation of each property.
    ///
    /// # Panics
    /// Panics if the planner violates an invariant.
    #[must_use]
    pub fn check(&self) -> Vec<Violation> {
        let alone = self.run(false);
        let with = self.run(true);
        assert_eq!(self.wrong_answer(&alone), None, "the CDN alone fails in {self:?}");
        let found = [
            (Property::SameAnswers, self.wrong_answer(&with)),
            (Property::NoLater, self.longer_stall(&with, &alone)),
            (Property::NoDearer, foreign_ad(&with).or_else(|| self.higher_cost(&with, &alone))),
            (
                Property::SharingComesBack,
                self.stale_verdict(&with).or_else(|| self.unshared(&with)),
            ),
        ];
        found
            .into_iter()
            .filter_map(|(property, detail)| Some(Violation { property, detail: detail? }))
            .collect()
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
    fn longer_stall(&self, with: &Outcome, alone: &Outcome) -> Option<String> {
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
                return Some(format!(
                    "user{user} stalls for {stalled:.1?}, and alone for {alone:.1?}"
                ));
            };
            let mut later = self.clone();
            later.visits.iter_mut().for_each(|visit| visit.start_ms += delay_ms);
            for (longest, stalled) in longest.iter_mut().zip(stalls(&later.run(false))) {
                *longest = stalled.max(*longest);
            }
        }
    }

    fn higher_cost(&self, with: &Outcome, alone: &Outcome) -> Option<String> {
        let mut acts = self.visits.iter().flat_map(|visit| &visit.acts);
        let is_shifted = self.is_recording || acts.any(|(_, act)| matches!(act, Act::Seek(_)));
        let segments = ADVANCE * (self.visits.len() as u64 - 1).isqrt();
        let archived = if is_shifted { segments * SEGMENT.as_secs() } else { 0 };
        // When the run ends, a root has downloaded what its delayed playlist has yet to list.
        let advance = (archived + self.delay) * RATES_BPS[0] / 8;
        let most = alone.cdn_bytes * (100 + DEARER) / 100 + advance;
        (with.cdn_bytes > most)
            .then(|| format!("the CDN sends {} %", with.cdn_bytes * 100 / alone.cdn_bytes))
    }

    fn stale_verdict(&self, outcome: &Outcome) -> Option<String> {
        let user = outcome.marked.first().filter(|_| !self.is_watermarked)?;
        Some(format!("user{user} still says that the stream is marked"))
    }

    /// Looks for a segment or part that settled neighbours have read more than once.
    fn unshared(&self, outcome: &Outcome) -> Option<String> {
        let upsets = self.upsets(outcome);
        // Behind live, a viewer shares only its main player's rendition.
        let may_share = |(user, seen): &&(u64, Seen)| {
            !(outcome.unsampled.contains(user) || seen.is_preview && self.is_recording)
        };
        let mut plays = BTreeMap::<Content, Vec<(u64, Play)>>::new();
        for (user, seen) in outcome.seen.iter().filter(may_share) {
            seen.plays
                .iter()
                .for_each(|play| plays.entry(play.content).or_default().push((*user, *play)));
        }
        // Equal segments of a watermarked stream must not be shared.
        plays.retain(|content, _| content.variant == Variant::Common && !self.is_watermarked);
        let unshared = plays.iter().filter_map(|(content, plays)| {
            let first = plays.iter().map(|(_, play)| play.requested_at).min()?;
            let last = plays.iter().map(|(_, play)| play.loaded_at).max()?;
            let is_quiet = upsets.iter().all(|upset| upset.end <= first || upset.start > last);
            let sent = outcome.sent.iter().filter(|sent| sent.content == *content);
            let bytes: u64 = sent
                .filter(|sent| plays.iter().any(|(user, _)| *user == sent.to))
                .map(|sent| sent.length)
                .sum();
            let copies = bytes as f64 / self.bytes(*content).len() as f64;
            // In a recording, a pair costs two copies either way, because the signer would need one.
            let is_hashed = outcome
                .sent
                .iter()
                .any(|sent| sent.to == SIGNER && sent.content == *content && sent.at < first);
            let is_free = self.is_recording && plays.len() == 2 && !is_hashed;
            (is_quiet
                && !is_free
                && last - first < NEAR
                && plays.iter().any(|(user, _)| *user != plays[0].0)
                && copies > 1.7)
                .then(|| {
                    format!(
                        "at {first:.1?}, {} viewers read {:?} {copies:.1} times",
                        plays.len(),
                        content.item
                    )
                })
        });
        // A player that could switch measures its CDN now and then.
        let unshared: Vec<_> = unshared.collect();
        (unshared.len() as u64 > self.parts())
            .then(|| format!("{} ({} such items)", unshared[0], unshared.len()))
    }

    /// Returns the times in which sharing may be disturbed: each event, and the segments after it.
    fn upsets(&self, outcome: &Outcome) -> Vec<Range<Duration>> {
        let has_credentials = self.token != Token::None
            || self.has_sessions
            || self.has_idle_cookie
            || self.second_cdn == Some(super::SecondCdn::SignedApart);
        let proofs = if has_credentials { PROOFS } else { 0 };
        // The tree delivers what is live, which a player with a delayed playlist has yet to reach.
        let delay = Duration::from_secs(self.delay);
        let after = |time: Range<Duration>, proofs: u32| {
            time.start..time.end + delay + SEGMENT * (COMEBACK + proofs)
        };
        let mut upsets = Vec::new();
        for visit in &self.visits {
            upsets.push(after(BEGIN..BEGIN + Duration::from_millis(visit.start_ms), proofs));
            for (at, act) in &visit.acts {
                let length = if let Act::Pause(time) | Act::Sleep(time) = act { *time } else { 0 };
                upsets.push(after(second(*at)..second(at + length), proofs));
            }
        }
        let outage = self.outage.iter().filter(|outage| outage.time.end < u64::MAX);
        upsets.extend(
            outage.map(|outage| after(second(outage.time.start)..second(outage.time.end), 0)),
        );
        for (_, Seen { plays, errors, upsets: own, .. }) in &outcome.seen {
            let errors = errors.iter().map(|(time, _)| time.clone());
            upsets.extend(
                errors.chain(own.iter().map(|at| *at..*at)).map(|time| after(time, proofs)),
            );
            for play in plays.iter().filter(|play| play.content.variant != Variant::Common) {
                let rounds = if play.content.variant == Variant::Regional { 2 } else { 1 };
                // Others may request the next segments of the programme a buffer earlier.
                upsets.push(after(play.requested_at - NEAR..play.loaded_at, proofs * rounds));
            }
        }
        upsets
    }
}

fn foreign_ad(outcome: &Outcome) -> Option<String> {
    let is_foreign =
        |sent: &&Sent| matches!(sent.content.variant, Variant::Ad(user) if user != sent.to);
    outcome
        .sent
        .iter()
        .find(is_foreign)
        .map(|sent| format!("user{} downloads another's ad", sent.to))
}

fn second(number: u64) -> Duration {
    BEGIN.saturating_add(Duration::from_secs(number))
}
