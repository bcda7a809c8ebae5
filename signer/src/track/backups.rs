//! Chooses at which of a track's CDNs the signer reads it.
//!
//! Invariant: the signer changes to another address only after that has listed a live playlist. A
//! backup that stopped long ago would otherwise look like a restart of the stream.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use espalier_media::hls::parse_media_playlist;

use super::TrackWatcher;
use crate::fetch::{FetchError, PlaylistAnswer};
use crate::steering::Replacement;

/// The number of failures or late answers in a row after which other addresses are tried.
const FAILURES: u32 = 2;
/// The pause between two questions to other addresses while the current one fails.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a backup is used before the first address is tried again.
const RETURN_AFTER: Duration = Duration::from_millis(30_300);
/// The same if the first CDN was slow, which its playlist does not show.
const RETURN_TO_SLOW_AFTER: Duration = Duration::from_mins(10);
/// How long the next CDN may be slow too. The signer's own connection may be the cause, and each change
/// repeats the downloads in flight.
const STAY: Duration = Duration::from_secs(30);

/// A kind of request that can fail while the other kind works.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Read {
    Playlist,
    Object,
}

/// The choice among a track's addresses. 0 is its first address, and its backups and clones follow.
#[derive(Debug, Default)]
pub(super) struct Backups {
    current: usize,
    /// The failures in a row at the current address, for each kind of [`Read`].
    failures: [u32; 2],
    /// The address that was asked last, and whether its answer is still to come.
    asked: usize,
    is_asking: bool,
    /// When the last answer came.
    answered: Duration,
    /// Whether the playlist was frozen at the last look.
    is_frozen: bool,
    /// The last segment that each address has listed when it was asked.
    listed: BTreeMap<usize, u64>,
    /// The number of playlists in a row that came late.
    late_polls: u32,
    /// When the previous CDN was left because it was slow.
    left_slow: Option<Duration>,
    /// Whether the current one was slow at the last look.
    is_slow: bool,
    /// The addresses that the steering server has added.
    clones: Vec<String>,
}

impl TrackWatcher {
    /// Returns the address of the playlist that is being read.
    pub(super) fn address(&self) -> &str {
        self.address_at(self.backups.current)
    }

    fn address_at(&self, place: usize) -> &str {
        self.addresses().nth(place).unwrap_or(&self.track.uri)
    }

    fn addresses(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.track.uri).chain(&self.track.backup_uris).chain(&self.backups.clones)
    }

    /// Replaces the track's clones, except for the one that is being read.
    pub(crate) fn set_clones(&mut self, clones: &[Replacement]) {
        let declared = self.track.backup_uris.len() + 1;
        let current = (self.backups.current >= declared).then(|| self.address().to_owned());
        let cloned = |clone| {
            self.addresses().take(declared).filter_map(move |uri| Replacement::apply(clone, uri))
        };
        let new: BTreeSet<String> =
            clones.iter().flat_map(cloned).filter(|it| it != self.address()).collect();
        let all: Vec<String> = current.into_iter().chain(new).collect();
        if all != self.backups.clones {
            let backups = &mut self.backups;
            (backups.clones, backups.current) = (all, backups.current.min(declared));
            // An answer that is still to come may be about a clone that is gone.
            backups.asked = if backups.asked < declared { backups.asked } else { backups.current };
            backups.listed.retain(|place, _| *place < declared);
        }
    }

    pub(super) fn note_poll_time(&mut self, time: Duration) {
        // Blocking reloads and reads of an MPD wait on purpose.
        let is_late =
            time > self.schedule.target() && !self.reload.holds() && !self.has_base_urls();
        self.backups.late_polls =
            if is_late { self.backups.late_polls.saturating_add(1) } else { 0 };
    }

    pub(super) fn next_late(&self) -> Option<Duration> {
        let part = self.parts.pipeline.next_late(self.parts.target());
        self.pipeline.next_late(self.schedule.target()).into_iter().chain(part).min()
    }

    pub(super) fn count_late(&mut self, now: Duration) {
        self.pipeline.count_late(self.schedule.target(), now);
        self.parts.pipeline.count_late(self.parts.target(), now);
        let late = self.pipeline.late.max(self.parts.pipeline.late).max(self.backups.late_polls);
        self.backups.is_slow =
            late >= FAILURES && self.backups.left_slow.is_none_or(|at| now >= at + STAY);
    }

    /// Whether the addresses are an MPD's base URLs. The MPD does not show whether one of them works, so
    /// the signer stays with the one that does.
    pub(crate) fn has_base_urls(&self) -> bool {
        espalier_media::dash::is_track(&self.track.uri)
    }

    /// Says for users that a backup is being read.
    pub(super) fn backup_note(&self) -> Option<String> {
        let place =
            Some(self.backups.current).filter(|place| *place > 0 && !self.has_base_urls())?;
        let fault = self.backups.left_slow.map_or("has failed", |_| "is too slow");
        Some(format!("the first CDN {fault}, so the stream is read from backup {place}"))
    }

    /// Records the outcome of a request at the current address.
    pub(crate) fn note_read(&mut self, read: Read, has_failed: bool) {
        let failures = &mut self.backups.failures[read as usize];
        *failures = if has_failed { failures.saturating_add(1) } else { 0 };
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.backups.is_frozen
            || self.backups.is_slow
            || self.backups.failures.iter().any(|count| *count >= FAILURES)
    }

    /// Returns when to ask another address for the playlist.
    pub(crate) fn next_probe(&self) -> Option<Duration> {
        let backups = &self.backups;
        if self.addresses().count() == 1 || backups.is_asking {
            return None;
        }
        let stay = backups.left_slow.map_or(RETURN_AFTER, |_| RETURN_TO_SLOW_AFTER);
        match self.is_failing() {
            true => Some(backups.answered + PAUSE.max(self.schedule.target() / 4)),
            false => {
                (backups.current > 0 && !self.has_base_urls()).then(|| backups.answered + stay)
            }
        }
    }

    /// Returns the address to ask for the playlist, if that is due.
    pub(crate) fn start_probe(&mut self, now: Duration) -> Option<String> {
        self.backups.is_frozen = self.schedule.is_frozen(now);
        self.next_probe().filter(|due| *due <= now)?;
        let count = self.addresses().count();
        let mut others = (1..=count).map(|step| (self.backups.asked + step) % count);
        self.backups.asked = match self.is_failing() {
            true => others.find(|place| *place != self.backups.current)?,
            false => 0,
        };
        self.backups.is_asking = true;
        Some(self.address_at(self.backups.asked).to_owned())
    }

    /// Changes to the address that was asked, if its playlist is live.
    pub(crate) fn probed(&mut self, answer: Result<PlaylistAnswer, FetchError>, now: Duration) {
        (self.backups.is_asking, self.backups.answered) = (false, now);
        let Ok(PlaylistAnswer::Body { text, uri, .. }) = answer else { return };
        let Ok(playlist) = parse_media_playlist(&text, &uri, &self.variables) else { return };
        let Some((first, last)) = playlist.segments.first().zip(playlist.segments.last()) else {
            return;
        };
        let (place, first, last) = (self.backups.asked, first.sequence, last.sequence);
        let has_grown = self.backups.listed.insert(place, last).is_some_and(|before| before < last);
        let continues = self.newest.is_none_or(|newest| {
            let needed = newest.saturating_add(self.backups.is_frozen.into());
            first <= newest.saturating_add(1) && last >= needed
        });
        // Another numbering costs the viewers a discontinuity, so it is only used in need.
        let is_wanted = self.is_failing() || place == 0;
        if place != self.backups.current
            && (is_wanted && continues || self.is_failing() && has_grown)
        {
            let left_slow = self.backups.is_slow.then_some(now);
            for pipeline in [&mut self.pipeline, &mut self.parts.pipeline] {
                (pipeline.late, pipeline.leaves_slow_cdn) = (0, left_slow.is_some());
            }
            let clones = std::mem::take(&mut self.backups.clones);
            self.backups = Backups {
                current: place,
                asked: place,
                answered: now,
                left_slow,
                clones,
                ..Backups::default()
            };
            self.forget_poll();
            self.poll_plainly();
            self.schedule.at_once(now);
        }
    }
}
