//! Decides whether a playlist continues the known numbering of segments or starts a new one.
//!
//! Invariant: a single inconsistent answer never starts an epoch. It must be confirmed by further
//! answers.
//!
//! A cache may return an older playlist. Such a playlist lists known segments, and the signer waits
//! for a newer one. An origin that was restarted reuses numbers for other segments, or uses much
//! lower numbers. That starts a new epoch.
//!
//! New file names alone do not mean new segments, because some origins open a session with new
//! names for each client. In that case the dates decide whether the segments are the same. Without
//! dates, the bytes of one segment decide. They also decide if an origin has listed only old
//! segments for a while: either a cache is outdated, or the origin has restarted and uses the same
//! names.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use espalier_media::ChunkHashes;
use espalier_media::hls::{MediaPlaylist, Segment};
use sha2::{Digest as _, Sha256};

use crate::state::SegmentState;

/// The number of segments that are remembered.
const REMEMBERED: usize = 64;
/// The maximum difference between two dates of the same segment. Derived dates contain rounding
/// errors.
const SAME_DATE_MS: u64 = 1_000;
/// The number of consecutive doubtful answers that confirm a new numbering.
const CONFIRMATIONS: u32 = 2;
/// The number of target durations after which an older playlist is considered a restart.
const RESTART_DURATIONS: u32 = 3;

/// The relation of a playlist to the known numbering.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Continuation {
    /// The playlist continues the numbering.
    Same,
    /// The playlist may have a new numbering, or may be outdated. Another poll must confirm it.
    Doubtful {
        /// The last segment of the playlist.
        last: u64,
        /// The newest known segment.
        newest: u64,
    },
    /// The names have changed, or may have been reused. The bytes of this segment decide whether
    /// the numbering continues.
    Compare(u64),
    /// The playlist has a new numbering.
    Renumbered,
}

/// The known segments of an epoch.
#[derive(Debug, Default)]
pub(crate) struct Numbering {
    segments: VecDeque<SegmentState>,
    /// The number of consecutive doubtful answers.
    doubts: u32,
    /// The time since which all playlists have been older than the known segments.
    behind_since: Option<Duration>,
    /// Whether these playlists list segments with the known bytes. They come from an outdated cache
    /// then.
    is_cached: bool,
    /// Whether a listed segment has the known bytes, once that has been checked.
    same_bytes: Option<bool>,
    /// Whether the newest segment was not read. New names then count as a new session, unless the
    /// numbers or the dates show a restart.
    pub(crate) is_unread: bool,
}

impl Numbering {
    /// Continues with the segments that an earlier run of the signer remembered.
    pub(crate) fn resume(segments: Vec<SegmentState>) -> Self {
        Self { segments: segments.into(), ..Self::default() }
    }

    /// Returns the known segments, oldest first.
    pub(crate) fn remembered(&self) -> Vec<SegmentState> {
        self.segments.iter().cloned().collect()
    }

    /// Compares a playlist with the known segments. Remembers its new segments if it continues the
    /// numbering.
    pub(crate) fn judge(&mut self, playlist: &MediaPlaylist, now: Duration) -> Continuation {
        let (Some(newest), Some(next)) = (self.newest(), next_sequence(playlist)) else {
            self.remember(playlist);
            return Continuation::Same;
        };
        let (last, is_behind) = (next.saturating_sub(1), next <= newest);
        let (mut agree, differ) = self.compare(playlist);
        // An origin that was restarted may name its segments as before. It may also have caught up
        // with its earlier run.
        let behind = self.behind_since.map(|since| now.saturating_sub(since));
        let was_behind = behind > Some(playlist.target_duration);
        let may_have_restarted = was_behind && !(is_behind && self.is_cached);
        let is_unclear = may_have_restarted || agree == 0 && differ > 0;
        if is_unclear {
            let is_dated = playlist.segments.iter().any(|it| it.program_date_time_ms.is_some());
            let goes_on = self.is_unread && !(is_behind || was_behind || is_dated);
            match self.same_bytes.or(goes_on.then_some(true)) {
                Some(true) => {
                    self.rename(playlist);
                    agree = agree.max(differ);
                    self.is_cached = is_behind;
                }
                Some(false) => agree = 0,
                None => {
                    if let Some(sequence) = self.comparable(playlist) {
                        return Continuation::Compare(sequence);
                    }
                }
            }
        }
        if agree > 0 {
            self.same_bytes = None;
        }
        let reused = is_unclear && agree == 0;
        let far_below = is_behind && agree == 0;
        let doubtful = Continuation::Doubtful { last, newest };
        if reused || far_below {
            self.doubts += 1;
            let confirmed = self.doubts >= CONFIRMATIONS;
            return if confirmed { Continuation::Renumbered } else { doubtful };
        }
        self.doubts = 0;
        if is_behind {
            let since = *self.behind_since.get_or_insert(now);
            let restarted =
                now.saturating_sub(since) > playlist.target_duration * RESTART_DURATIONS;
            return if restarted { Continuation::Renumbered } else { doubtful };
        }
        (self.behind_since, self.is_cached) = (None, false);
        self.remember(playlist);
        Continuation::Same
    }

    /// Returns how many segments at the start of a playlist were already read under other numbers.
    /// Servers behind a load balancer may count differently.
    pub(crate) fn repeated(&self, playlist: &MediaPlaylist) -> usize {
        let was_read = |segment: &Segment| {
            let seen = recognise(segment);
            let mut alike = self.segments.iter().filter(|known| known.digest == seen.digest);
            // A name that occurs twice is used in a cycle.
            let only = alike.next().filter(|_| alike.next().is_none());
            only.is_some_and(|known| {
                known.bytes.is_some() && known.sequence != seen.sequence && is_same(known, &seen)
            })
        };
        playlist.segments.iter().rposition(was_read).map_or(0, |last| last + 1)
    }

    /// Records the digest of a segment's bytes.
    pub(crate) fn read(&mut self, sequence: u64, bytes: u64) {
        self.is_unread = false;
        let known = self.segments.iter_mut().rev();
        if let Some(known) = known.into_iter().find(|known| known.sequence == sequence) {
            known.bytes = Some(bytes);
        }
    }

    /// Records the result of a comparison: the digest of the segment's bytes under its new name.
    pub(crate) fn compared(&mut self, sequence: u64, bytes: u64) {
        let known = self.segments.iter().find(|known| known.sequence == sequence);
        self.same_bytes = known.map(|known| known.bytes == Some(bytes));
    }

    /// Returns the newest segment that the playlist lists and whose bytes are known.
    fn comparable(&self, playlist: &MediaPlaylist) -> Option<u64> {
        let listed =
            |sequence| playlist.segments.iter().any(|it| it.sequence == sequence && !it.gap);
        let known = self.segments.iter().rev().filter(|known| known.bytes.is_some());
        known.map(|known| known.sequence).find(|sequence| listed(*sequence))
    }

    /// Updates the known segments with their new names.
    fn rename(&mut self, playlist: &MediaPlaylist) {
        for segment in &playlist.segments {
            let seen = recognise(segment);
            if let Some(known) = self.segments.iter_mut().find(|it| it.sequence == seen.sequence) {
                known.digest = seen.digest;
            }
        }
    }

    /// Returns the number to add to the playlist's discontinuity sequence numbers. An origin that
    /// does not write `EXT-X-DISCONTINUITY-SEQUENCE` counts from the first segment of each
    /// playlist.
    pub(crate) fn discontinuities_before(&self, playlist: &MediaPlaylist) -> u64 {
        if playlist.counts_discontinuities {
            return 0;
        }
        let known = self.segments.iter().rev().find_map(|known| {
            let number = known.discontinuity_sequence?;
            let listed = playlist.segments.iter();
            let same = listed.rev().find(|it| it.sequence == known.sequence)?;
            Some(number.saturating_sub(same.discontinuity_sequence))
        });
        // No known segment is listed any more, so the discontinuities in between are unknown. The
        // number must not decrease, though.
        let newest = || self.segments.back()?.discontinuity_sequence;
        known.or_else(newest).unwrap_or(0)
    }

    fn newest(&self) -> Option<u64> {
        self.segments.back().map(|segment| segment.sequence)
    }

    /// Returns how many known segments the playlist lists unchanged, and how many it lists with
    /// other properties.
    fn compare(&self, playlist: &MediaPlaylist) -> (usize, usize) {
        let known: BTreeMap<u64, &SegmentState> =
            self.segments.iter().map(|segment| (segment.sequence, segment)).collect();
        // MediaMTX begins each run with the same gaps.
        let has_media = playlist.segments.iter().any(|segment| !segment.gap);
        let pairs = playlist
            .segments
            .iter()
            .filter(|segment| !(segment.gap && has_media))
            .filter_map(|segment| Some((*known.get(&segment.sequence)?, recognise(segment))));
        let (same, other): (Vec<_>, Vec<_>) = pairs.partition(|(known, seen)| is_same(known, seen));
        (same.len(), other.len())
    }

    fn remember(&mut self, playlist: &MediaPlaylist) {
        let (newest, before) = (self.newest(), self.discontinuities_before(playlist));
        let new = playlist
            .segments
            .iter()
            .filter(|segment| newest.is_none_or(|newest| segment.sequence > newest));
        self.segments.extend(new.map(|segment| {
            let seen = recognise(segment);
            SegmentState {
                discontinuity_sequence: seen
                    .discontinuity_sequence
                    .map(|it| it.saturating_add(before)),
                ..seen
            }
        }));
        let surplus = self.segments.len().saturating_sub(REMEMBERED);
        self.segments.drain(..surplus);
    }
}

/// Returns the number of the segment that is being written. An origin that has just started may
/// list only parts of it, and no whole segment yet. Returns `None` if the playlist lists nothing.
fn next_sequence(playlist: &MediaPlaylist) -> Option<u64> {
    let last = playlist.last_sequence();
    let begun = playlist.parts.first().map(|part| part.sequence);
    last.map(|last| last.saturating_add(1)).or(begun)
}

fn is_same(known: &SegmentState, seen: &SegmentState) -> bool {
    let dates = known.program_date_time_ms.zip(seen.program_date_time_ms);
    match dates {
        Some((known, seen)) => known.abs_diff(seen) <= SAME_DATE_MS,
        None => known.digest == seen.digest,
    }
}

/// Returns the properties by which a segment is recognised. The whole URI is not among them,
/// because hosts and tokens may change.
fn recognise(segment: &Segment) -> SegmentState {
    let name = file_name(&segment.uri);
    let range = segment.byte_range.map(|range| (range.offset, range.length));
    let text = format!("{name}\n{range:?}\n{}", segment.duration.as_micros());
    let hash = Sha256::digest(text);
    let mut digest = [0; 8];
    digest.copy_from_slice(&hash[..8]);
    SegmentState {
        sequence: segment.sequence,
        digest: u64::from_be_bytes(digest),
        program_date_time_ms: segment.program_date_time_ms,
        bytes: None,
        discontinuity_sequence: Some(segment.discontinuity_sequence),
    }
}

/// Returns a digest that identifies an object's bytes.
pub(crate) fn digest_of(hashes: &ChunkHashes) -> u64 {
    let mut digest = [0; 8];
    digest.copy_from_slice(&Sha256::digest(hashes.concatenated())[..8]);
    u64::from_be_bytes(digest)
}

/// Returns the file name at the end of a URI's path.
pub(crate) fn file_name(uri: &str) -> &str {
    identity(uri).rsplit('/').next().unwrap_or_default()
}

/// Returns a URI without its query and fragment, which may contain changing tokens.
pub(crate) fn identity(uri: &str) -> &str {
    uri.split(['?', '#']).next().unwrap_or(uri)
}

#[cfg(test)]
mod tests {
    use espalier_media::hls;

    use super::*;

    const BASE: &str = "http://origin.example/live/index.m3u8";

    fn playlist(first: u64, count: u64, name: &str) -> MediaPlaylist {
        let mut text = format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n");
        for sequence in first..first + count {
            text += &format!("#EXTINF:2.0,\n{name}{sequence}.ts\n");
        }
        hls::parse_media_playlist(text.as_bytes(), BASE, &hls::Variables::new())
            .expect("a playlist")
    }

    /// Judges playlists that arrive one second apart, and returns the results.
    fn judge(playlists: &[MediaPlaylist]) -> Vec<Continuation> {
        let mut numbering = Numbering::default();
        let times = (0..).map(Duration::from_secs);
        playlists.iter().zip(times).map(|(playlist, now)| numbering.judge(playlist, now)).collect()
    }

    #[test]
    fn a_sliding_window_goes_on() {
        let verdicts = judge(&[playlist(0, 5, "a"), playlist(2, 5, "a"), playlist(90, 5, "a")]);
        assert_eq!(verdicts, [Continuation::Same; 3]);
    }

    #[test]
    fn an_old_answer_is_waited_for() {
        let old = playlist(1, 5, "a");
        let verdicts = judge(&[playlist(3, 5, "a"), old.clone(), playlist(4, 5, "a"), old]);
        let doubtful = |newest| Continuation::Doubtful { last: 5, newest };
        assert_eq!(verdicts, [Continuation::Same, doubtful(7), Continuation::Same, doubtful(8)]);
    }

    #[test]
    fn persistently_old_answers_mean_a_restart() {
        let mut playlists = vec![playlist(0, 8, "a")];
        playlists.extend(std::iter::repeat_n(playlist(0, 2, "a"), 8));
        let verdicts = judge(&playlists);
        assert_eq!(verdicts[7], Continuation::Doubtful { last: 1, newest: 7 });
        assert_eq!(verdicts[8], Continuation::Renumbered);
    }

    #[test]
    fn the_bytes_tell_a_restarted_origin_from_an_outdated_cache() {
        for (bytes, expected) in [(7, 6), (1, 8)] {
            let mut numbering = Numbering::default();
            numbering.judge(&playlist(0, 8, "a"), Duration::ZERO);
            numbering.read(1, 1);
            let mut restarted = None;
            for second in 1..10 {
                let now = Duration::from_secs(second);
                match numbering.judge(&playlist(0, 2, "a"), now) {
                    Continuation::Compare(sequence) => numbering.compared(sequence, bytes),
                    Continuation::Renumbered => {
                        restarted = restarted.or(Some(second));
                        break;
                    }
                    Continuation::Same | Continuation::Doubtful { .. } => {}
                }
            }
            assert_eq!(restarted, Some(expected), "{bytes}");
        }
    }

    #[test]
    fn other_segments_under_used_numbers_are_a_restart_once_confirmed() {
        let verdicts = judge(&[playlist(3, 5, "a"), playlist(3, 6, "b"), playlist(3, 6, "b")]);
        assert_eq!(verdicts[1], Continuation::Doubtful { last: 8, newest: 7 });
        assert_eq!(verdicts[2], Continuation::Renumbered);
    }

    #[test]
    fn only_segments_that_were_read_under_other_numbers_are_repeated() {
        let mut numbering = Numbering::default();
        numbering.judge(&playlist(3, 5, "a"), Duration::ZERO);
        (3..7).for_each(|sequence| numbering.read(sequence, sequence));
        for (name, shift, expected) in [("a", -2, 3), ("a", 2, 3), ("a", 0, 0), ("b", 2, 0)] {
            let mut next = playlist(4, 5, name);
            for segment in &mut next.segments {
                segment.sequence = segment.sequence.saturating_add_signed(shift);
            }
            assert_eq!(numbering.repeated(&next), expected, "{name} {shift}");
        }
    }

    #[test]
    fn numbers_far_below_are_a_restart_once_confirmed() {
        let verdicts = judge(&[playlist(900, 5, "a"), playlist(0, 1, "a"), playlist(900, 5, "a")]);
        assert_eq!(verdicts[2], Continuation::Same);
        let verdicts = judge(&[playlist(900, 5, "a"), playlist(0, 1, "a"), playlist(0, 1, "a")]);
        assert_eq!(verdicts[2], Continuation::Renumbered);
    }

    #[test]
    fn an_origin_that_begins_with_parts_has_restarted() {
        let text = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-PART-INF:PART-TARGET=0.5\n\
                    #EXT-X-MEDIA-SEQUENCE:0\n#EXT-X-PART:DURATION=0.5,URI=\"0.0.m4s\"\n";
        let parts = hls::parse_media_playlist(text.as_bytes(), BASE, &hls::Variables::new())
            .expect("a playlist");
        for newest in [0, 9] {
            let verdicts = judge(&[playlist(newest, 1, "a"), parts.clone(), parts.clone()]);
            let doubtful = Continuation::Doubtful { last: 0, newest };
            assert_eq!(verdicts[1..], [doubtful, Continuation::Renumbered]);
        }
    }

    #[test]
    fn the_bytes_decide_whether_a_delayed_origin_has_restarted() {
        for same in [true, false] {
            let mut numbering = Numbering::default();
            let judge = |numbering: &mut Numbering, count, second| {
                numbering.judge(&playlist(0, count, "a"), Duration::from_secs(second))
            };
            judge(&mut numbering, 3, 0);
            numbering.read(2, 1);
            for second in [2, 4] {
                let doubtful = Continuation::Doubtful { last: 0, newest: 2 };
                assert_eq!(judge(&mut numbering, 1, second), doubtful);
            }
            assert_eq!(judge(&mut numbering, 4, 6), Continuation::Compare(2));
            numbering.compared(2, if same { 1 } else { 2 });
            let verdicts = [7, 8].map(|second| judge(&mut numbering, 4, second));
            let expected = if same {
                [Continuation::Same; 2]
            } else {
                let doubtful = Continuation::Doubtful { last: 3, newest: 2 };
                [doubtful, Continuation::Renumbered]
            };
            assert_eq!(verdicts, expected);
        }
    }

    #[test]
    fn a_restart_is_noticed_after_our_own() {
        let mut before = Numbering::default();
        before.judge(&playlist(3, 5, "a"), Duration::ZERO);
        let mut after = Numbering::resume(before.remembered());
        assert_eq!(after.judge(&playlist(4, 5, "a"), Duration::ZERO), Continuation::Same);
        assert_ne!(after.judge(&playlist(4, 6, "b"), Duration::ZERO), Continuation::Same);
    }

    #[test]
    fn other_names_are_another_stream_only_if_the_bytes_are_others() {
        for same in [true, false] {
            let mut numbering = Numbering::default();
            numbering.judge(&playlist(3, 5, "a"), Duration::ZERO);
            numbering.read(6, 1);
            let renamed = playlist(4, 5, "b");
            let mut judge = |playlist| numbering.judge(playlist, Duration::ZERO);
            assert_eq!(judge(&renamed), Continuation::Compare(6));
            numbering.compared(6, if same { 1 } else { 2 });
            let mut judge = |playlist| numbering.judge(playlist, Duration::ZERO);
            let verdicts = [judge(&renamed), judge(&playlist(5, 5, "b"))];
            let expected = if same {
                [Continuation::Same; 2]
            } else {
                [Continuation::Doubtful { last: 8, newest: 7 }, Continuation::Renumbered]
            };
            assert_eq!(verdicts, expected);
        }
    }
}
