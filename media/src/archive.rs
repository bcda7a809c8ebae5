//! All segments that the origin lists, for viewers behind live. A signer keeps them only in memory.
//!
//! A segment keeps the hashes that it got while it was live. Any other is hashed once two viewers want it,
//! because a signer costs the origin as much as a viewer. They may jump away before they share it, so the
//! archive keeps an account: it hashes only a few segments more than viewers have saved.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::{Descriptor, HashedObject, ObjectKey, ObjectKind, Place, TrackIndex};

/// A viewer wants so many segments ahead. Whoever is further ahead does not keep them long enough.
const REACH: u64 = 64;
/// The archive may hash so many segments in advance: twice as many for five viewers, three times for ten.
pub const ADVANCE: u64 = Place::AHEAD;
/// It may also hash one segment for so many that viewers play.
const TOLERATED: u64 = 50;
/// How many positions of viewers are remembered.
const MAX_POSITIONS: usize = 1 << 16;
/// The maximum number of old segments that are downloaded at once.
const PARALLEL: usize = 4;
/// The pause after a segment could not be read.
const RETRY: Duration = Duration::from_secs(30);

/// The listed segments of a channel, and where its viewers behind live are. Times are on the caller's clock.
#[derive(Debug, Default)]
pub struct Archive {
    segments: BTreeMap<ObjectKey, (Descriptor, Read)>,
    /// The newest segment of each track that the live feed has described. Later ones may be incomplete.
    described: BTreeMap<TrackIndex, ObjectKey>,
    /// The number of feeds of each viewer at each position.
    viewers: BTreeMap<(ObjectKey, u64), usize>,
    reading: usize,
    /// Where the viewers have last entered each track.
    positions: BTreeMap<(u64, TrackIndex), u64>,
    /// What hashing has cost beyond what viewers have saved, in segments times [`TOLERATED`].
    debt: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Read {
    Idle,
    Running,
    Failed(Duration),
    /// A viewer has played it with hashes, so each further one saves a download.
    Played,
}

/// What a feed does about a segment.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Sign it, and send it to the viewer.
    Describe(Descriptor),
    /// Download it, and call [`Archive::hashed`].
    Hash(Descriptor),
    /// Ask again later.
    Wait,
}

/// A viewer's feed at one place. It describes the segments around it, the next ones first.
#[derive(Debug)]
pub struct Visit {
    /// The segment at that place.
    pub at: ObjectKey,
    viewer: u64,
    /// The segments that have not been described with their hashes, and whether they were without.
    open: Vec<(ObjectKey, bool)>,
}

impl Visit {
    /// Returns whether nothing is left to describe.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }
}

fn all_of(track: TrackIndex) -> RangeInclusive<ObjectKey> {
    ObjectKey::segment(track, 0, 0)..=ObjectKey::segment(track, u32::MAX, u64::MAX)
}

impl Archive {
    /// Replaces a track's segments with those of its newest playlist, whose URLs may have new tokens.
    pub fn list(&mut self, listed: Vec<Descriptor>) {
        let Some(first) = listed.first().map(|it| it.key) else { return };
        self.segments.extract_if(*all_of(first.track).start()..first, |_, _| true).for_each(drop);
        for segment in listed {
            match self.segments.get_mut(&segment.key) {
                Some((known, _)) => known.uri = segment.uri,
                None => drop(self.segments.insert(segment.key, (segment, Read::Idle))),
            }
        }
    }

    /// Learns from a descriptor of the live feed.
    pub fn observe(&mut self, live: &Descriptor) {
        if live.key.kind == ObjectKind::Segment {
            self.described.insert(live.key.track, live.key);
        }
        if !live.is_unread {
            let chunk_hashes = live.chunk_hashes.clone();
            self.set_hashes(live.key, HashedObject { length: live.length, chunk_hashes });
        }
    }

    fn set_hashes(&mut self, key: ObjectKey, HashedObject { length, chunk_hashes }: HashedObject) {
        if let Some((it, _)) = self.segments.get_mut(&key) {
            (it.length, it.chunk_hashes, it.is_unread) = (length, chunk_hashes, false);
        }
    }

    /// Takes the result of a [`Step::Hash`]. It has no hashes if the download has failed.
    pub fn hashed(&mut self, key: ObjectKey, hashes: Option<HashedObject>, now: Duration) {
        self.reading -= 1;
        match hashes {
            Some(hashes) => self.set_hashes(key, hashes),
            None => drop(self.segments.entry(key).and_modify(|it| it.1 = Read::Failed(now))),
        }
    }

    /// Returns whether the live feed has described a segment of a track.
    #[must_use]
    pub fn has_track(&self, track: TrackIndex) -> bool {
        self.described.contains_key(&track)
    }

    fn locate(&self, place: &Place) -> Option<ObjectKey> {
        let from = ObjectKey { sequence: place.sequence, ..*self.described.get(&place.track)? };
        let mut later = self.segments.range(from..=*all_of(place.track).end());
        later.find(|(_, it)| place.fits(&it.0)).map(|it| *it.0)
    }

    /// Returns the first segment within this time before a track's end.
    #[must_use]
    pub fn before_end(&self, track: TrackIndex, time: Duration) -> Option<ObjectKey> {
        let newest = self.segments.range(all_of(track)).rev();
        let within = newest.scan(Some(time), |left, (key, it)| {
            *left = (*left)?.checked_sub(it.0.duration);
            Some(*key)
        });
        within.last()
    }

    /// Returns the first segment of the same track from a key on.
    #[must_use]
    pub fn next_from(&self, key: ObjectKey) -> Option<ObjectKey> {
        self.segments.range(key..=*all_of(key.track).end()).next().map(|it| *it.0)
    }

    /// Counts a viewer at a place until it [leaves](Self::leave), if the origin lists that.
    pub fn enter(&mut self, place: &Place, viewer: u64) -> Option<Visit> {
        let at = self.locate(place)?;
        *self.viewers.entry((at, viewer)).or_default() += 1;
        self.credit(at, viewer);
        let before = at.sequence.saturating_sub(Place::BEHIND)..at.sequence;
        let numbers = (at.sequence..at.sequence.saturating_add(Place::AHEAD)).chain(before);
        let open = numbers.map(|sequence| (ObjectKey { sequence, ..at }, false)).collect();
        Some(Visit { at, viewer, open })
    }

    /// Counts the segments that a viewer has played since it last entered, unless it has jumped.
    fn credit(&mut self, at: ObjectKey, viewer: u64) {
        if self.positions.len() >= MAX_POSITIONS {
            self.positions.clear();
        }
        let before = self.positions.insert((viewer, at.track), at.sequence);
        let Some(sequence) =
            before.filter(|before| at.sequence.wrapping_sub(*before) <= Place::AHEAD)
        else {
            return;
        };
        for (_, (segment, read)) in self.segments.range_mut(ObjectKey { sequence, ..at }..at) {
            let is_saved =
                !segment.is_unread && std::mem::replace(read, Read::Played) == Read::Played;
            self.debt = self.debt.saturating_sub(if is_saved { TOLERATED + 1 } else { 1 });
        }
    }

    /// Ends a visit.
    pub fn leave(&mut self, &Visit { at, viewer, .. }: &Visit) {
        if let Some(feeds @ 2..) = self.viewers.remove(&(at, viewer)) {
            self.viewers.insert((at, viewer), feeds - 1);
        }
    }

    /// Returns what a visit does now. Call this again and again until it is done.
    pub fn steps(&mut self, visit: &mut Visit, now: Duration) -> Vec<Step> {
        let mut steps = Vec::new();
        for (key, was_sent) in std::mem::take(&mut visit.open) {
            let may_hash = self.is_worth_hashing(key, visit);
            match self.step(key, may_hash, now) {
                Some(Step::Describe(segment)) if !(was_sent && segment.is_unread) => {
                    visit.open.extend(segment.is_unread.then_some((key, true)));
                    steps.push(Step::Describe(segment));
                }
                Some(Step::Hash(segment)) => {
                    self.debt += TOLERATED;
                    visit.open.push((key, was_sent));
                    steps.push(Step::Hash(segment));
                }
                Some(Step::Describe(_) | Step::Wait) => visit.open.push((key, was_sent)),
                None => {}
            }
        }
        steps
    }

    /// Returns whether enough other viewers are going to play a segment, or have just loaded it for this one.
    fn is_worth_hashing(&self, key: ObjectKey, visit: &Visit) -> bool {
        let ahead = if key < visit.at { 0 } else { Place::BEHIND };
        let first = ObjectKey { sequence: key.sequence.saturating_sub(REACH), ..key };
        let last = ObjectKey { sequence: key.sequence.saturating_add(ahead), ..key };
        let near = self.viewers.range((first, 0)..=(last, u64::MAX));
        let mut others = near.filter(|((_, viewer), _)| *viewer != visit.viewer);
        let needed = (self.debt / (ADVANCE * TOLERATED) + 1).saturating_pow(2);
        others.nth(usize::try_from(needed - 1).unwrap_or(usize::MAX)).is_some()
    }

    /// Returns what to do about a segment; `None` if the origin no longer lists it.
    pub fn step(&mut self, key: ObjectKey, may_hash: bool, now: Duration) -> Option<Step> {
        if self.described.get(&key.track) < Some(&key) {
            return Some(Step::Wait);
        }
        let (segment, read) = self.segments.get_mut(&key)?;
        let has_failed = matches!(*read, Read::Failed(at) if now < at + RETRY);
        Some(if !segment.is_unread || has_failed || !may_hash && *read != Read::Running {
            Step::Describe(segment.clone())
        } else if *read == Read::Running || self.reading >= PARALLEL {
            Step::Wait
        } else {
            (*read, self.reading) = (Read::Running, self.reading + 1);
            Step::Hash(segment.clone())
        })
    }
}
