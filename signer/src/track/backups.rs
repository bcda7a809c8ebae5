//! Chooses at which of a track's CDNs the signer reads it.
//!
//! Invariant: the signer changes to another address only after that has listed a live playlist. A
//! backup that stopped long ago would otherwise look like a restart of the stream.

use std::collections::BTreeMap;
use std::time::Duration;

use espalier_media::hls::parse_media_playlist;

use super::TrackWatcher;
use crate::fetch::{FetchError, PlaylistAnswer};

/// The number of failures in a row after which other addresses are tried.
const FAILURES: u32 = 2;
/// The pause between two questions to other addresses while the current one fails.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a backup is used before the first address is tried again.
const RETURN_AFTER: Duration = Duration::from_millis(30_300);

/// A kind of request that can fail while the other kind works.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Read {
    Playlist,
    Object,
}

/// The choice among a track's addresses. 0 is its first address, and the others are its backups.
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
}

impl TrackWatcher {
    /// Returns the address of the playlist that is being read.
    pub(super) fn address(&self) -> &str {
        self.address_at(self.backups.current)
    }

    fn address_at(&self, place: usize) -> &str {
        let backup = place.checked_sub(1).and_then(|at| self.track.backup_uris.get(at));
        backup.unwrap_or(&self.track.uri)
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
        Some(format!("the first CDN has failed, so the stream is read from backup {place}"))
    }

    /// Records the outcome of a request at the current address.
    pub(crate) fn note_read(&mut self, read: Read, has_failed: bool) {
        let failures = &mut self.backups.failures[read as usize];
        *failures = if has_failed { failures.saturating_add(1) } else { 0 };
    }

    fn is_failing(&self) -> bool {
        self.backups.is_frozen || self.backups.failures.iter().any(|count| *count >= FAILURES)
    }

    /// Returns when to ask another address for the playlist.
    pub(crate) fn next_probe(&self) -> Option<Duration> {
        let backups = &self.backups;
        if self.track.backup_uris.is_empty() || backups.is_asking {
            return None;
        }
        match self.is_failing() {
            true => Some(backups.answered + PAUSE.max(self.schedule.target() / 4)),
            false => (backups.current > 0 && !self.has_base_urls())
                .then(|| backups.answered + RETURN_AFTER),
        }
    }

    /// Returns the address to ask for the playlist, if that is due.
    pub(crate) fn start_probe(&mut self, now: Duration) -> Option<String> {
        self.backups.is_frozen = self.schedule.is_frozen(now);
        self.next_probe().filter(|due| *due <= now)?;
        let count = self.track.backup_uris.len() + 1;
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
        if is_wanted && continues || self.is_failing() && has_grown {
            self.backups =
                Backups { current: place, asked: place, answered: now, ..Backups::default() };
            self.forget_poll();
            self.poll_plainly();
            self.schedule.at_once(now);
        }
    }
}
