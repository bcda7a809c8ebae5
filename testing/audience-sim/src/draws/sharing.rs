//! Looks for segments and parts that neighbours have read from the CDN more than once.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::draw::{Act, Draw, SecondCdn, Token};
use super::player::{Play, Seen};
use super::run::Outcome;
use super::stream::{BEGIN, Content, SEGMENT, SIGNER, Variant, second};
use super::violation::{Symptom, Unshared, Violation};

/// Within so many segments after an event, sharing must be back.
const COMEBACK: u32 = 5;
/// A newcomer may read so many segments after its first buffer from the CDN.
const START: u32 = 2;
/// A viewer with credentials shows with so many equal segments that it has no watermark. After other bytes
/// at its start, it needs twice as many.
const PROOFS: u32 = 6;
/// Viewers are neighbours if they request a segment within this time of each other.
const NEAR: Duration = Duration::from_secs(20);

/// A request of a viewer who should share by now.
#[derive(Debug, Clone, Copy)]
struct Settled {
    user: u64,
    is_pages_preview: bool,
    play: Play,
}

/// An item that was read more than once.
#[derive(Debug)]
struct Repeated {
    content: Content,
    time: Range<Duration>,
    copies: f64,
    plays: Vec<Settled>,
}

impl Draw {
    /// Returns the first violation while viewers arrive, and the first one afterwards.
    pub(super) fn unshared(&self, outcome: &Outcome) -> [Option<Violation>; 2] {
        let upsets = self.upsets(outcome);
        let is_quiet = |Repeated { time, .. }: &Repeated| {
            upsets.iter().all(|upset| upset.end <= time.start || upset.start > time.end)
        };
        let plays = self.settled_plays(outcome).into_iter();
        let repeated = plays.filter_map(|(content, plays)| self.repeated(content, plays, outcome));
        let last_start = self.starts().last().copied().unwrap_or(BEGIN);
        let arrivals = self.after(BEGIN..last_start, COMEBACK + self.proofs());
        let (early, later): (Vec<_>, Vec<_>) =
            repeated.filter(is_quiet).partition(|item| arrivals.contains(&item.time.start));
        [self.describe(&early, true, outcome), self.describe(&later, false, outcome)]
    }

    fn describe(
        &self,
        items: &[Repeated],
        is_at_start: bool,
        outcome: &Outcome,
    ) -> Option<Violation> {
        // A player that could switch measures its CDN now and then.
        let first = items.first().filter(|_| items.len() as u64 > self.parts())?;
        let Repeated { content, time, copies, plays } = first;
        let published = self.interval().mul_f64((content.item.number + 1) as f64);
        let unshared = Unshared {
            is_at_start,
            duration: self.interval().mul_f64(items.len() as f64),
            behind: time.end.saturating_sub(published),
            is_pages_preview: plays.iter().any(|settled| settled.is_pages_preview),
            is_taken_for_marked: plays.iter().any(|settled| outcome.marked.contains(&settled.user)),
        };
        let detail = format!(
            "at {:.1?}, {} viewers read {:?} {copies:.1} times ({} such items)",
            time.start,
            plays.len(),
            content.item,
            items.len()
        );
        Some(self.violation(&Symptom::Unshared(unshared), detail))
    }

    /// Returns when the viewers come, in order.
    fn starts(&self) -> Vec<Duration> {
        let starts = self.visits.iter().map(|visit| BEGIN + Duration::from_millis(visit.start_ms));
        let mut starts: Vec<_> = starts.collect();
        starts.sort_unstable();
        starts
    }

    fn settled_plays(&self, outcome: &Outcome) -> BTreeMap<Content, Vec<Settled>> {
        // The signer reads nothing before there is somebody to share with.
        let has_company = self.starts().get(1).copied().unwrap_or(BEGIN);
        // Behind live, a viewer shares only its main player's rendition.
        let may_share = |(user, seen): &&(u64, Seen)| {
            !(outcome.unsampled.contains(user) || seen.is_preview && self.is_recording)
        };
        let mut plays = BTreeMap::<Content, Vec<Settled>>::new();
        for (user, seen) in outcome.seen.iter().filter(may_share) {
            let visit = self.visit_of(*user);
            let start = has_company.max(BEGIN + Duration::from_millis(visit.start_ms));
            let settled_at = self.after(start..start, START + self.proofs()).end;
            let is_pages_preview = seen.is_preview && visit.page.is_some();
            for play in seen.plays.iter().filter(|play| play.requested_at >= settled_at) {
                let settled = Settled { user: *user, is_pages_preview, play: *play };
                plays.entry(play.content).or_default().push(settled);
            }
        }
        // Equal segments of a watermarked stream must not be shared.
        plays.retain(|content, _| content.variant == Variant::Common && !self.is_watermarked);
        plays
    }

    fn repeated(
        &self,
        content: Content,
        plays: Vec<Settled>,
        outcome: &Outcome,
    ) -> Option<Repeated> {
        let first = plays.iter().map(|settled| settled.play.requested_at).min()?;
        let last = plays.iter().map(|settled| settled.play.loaded_at).max()?;
        let sent = || outcome.sent.iter().filter(|sent| sent.content == content);
        let to_them = sent().filter(|sent| plays.iter().any(|settled| settled.user == sent.to));
        let bytes: u64 = to_them.map(|sent| sent.length).sum();
        let copies = bytes as f64 / self.bytes(content).len() as f64;
        // In a recording, a pair costs two copies either way, because the signer would need one.
        let is_hashed = sent().any(|sent| sent.to == SIGNER && sent.at < first);
        let is_free = self.is_recording && plays.len() == 2 && !is_hashed;
        let are_neighbours =
            last - first < NEAR && plays.iter().any(|settled| settled.user != plays[0].user);
        (!is_free && are_neighbours && copies > 1.7).then_some(Repeated {
            content,
            time: first..last,
            copies,
            plays,
        })
    }

    pub(super) fn has_credentials(&self) -> bool {
        self.token != Token::None
            || self.has_sessions
            || self.has_idle_cookie
            || self.second_cdn == Some(SecondCdn::SignedApart)
    }

    fn proofs(&self) -> u32 {
        if self.has_credentials() { PROOFS } else { 0 }
    }

    /// Extends a time by some segments. The tree delivers what is live, which a player with a delayed playlist
    /// has yet to reach.
    fn after(&self, time: Range<Duration>, segments: u32) -> Range<Duration> {
        time.start..time.end + Duration::from_secs(self.delay) + SEGMENT * segments
    }

    /// Returns the times in which sharing may be disturbed: each event, and the segments after it.
    fn upsets(&self, outcome: &Outcome) -> Vec<Range<Duration>> {
        let proofs = self.proofs();
        let after = |time, proofs| self.after(time, COMEBACK + proofs);
        let mut upsets = Vec::new();
        for (at, act) in self.visits.iter().flat_map(|visit| &visit.acts) {
            let length = if let Act::Pause(time) | Act::Sleep(time) = act { *time } else { 0 };
            upsets.push(after(second(*at)..second(at + length), proofs));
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
