//! Determines which init section each segment needs, and the sequence number that identifies it.
//!
//! Consecutive segments with the same init section form a run. The sequence number of a run's first
//! segment identifies its init section. Two signers therefore use the same number, and so does a
//! signer after a restart. If a later run returns to an earlier init section, it gets its own
//! number, so that the order of the numbers is the order in which init sections are needed.
//!
//! A discontinuity starts a new run too. The packager may have restarted, and may have written
//! another init section to the same URI. The init section is therefore read again. Without a
//! discontinuity, each URI is read once.
//!
//! Invariant: a run keeps its number even if its init section cannot be read. Otherwise, its
//! segments would belong to the run before, and would be described with the wrong init section.
//!
//! The query is part of an init section's URI, but it may contain tokens that change with every
//! playlist. The segments that were listed before show which init section a new URI stands for.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use espalier_media::hls::{DeclaredInit, MediaPlaylist, Segment};
use espalier_media::{ByteRange, Descriptor, HashedObject};

use crate::numbering::identity;
use crate::state::InitState;

/// The number of runs that are remembered, and the number of init sections whose hashes are
/// remembered.
const REMEMBERED: usize = 16;

/// The init sections of one epoch.
#[derive(Debug, Default)]
pub(crate) struct InitRuns {
    /// The runs, oldest first.
    runs: Vec<InitState>,
    /// The runs whose init section has been listed since the start.
    listed: BTreeSet<u64>,
    /// The init sections that have been read, oldest first.
    read: VecDeque<Read>,
    /// The runs that each URI stands for in the current playlist.
    meant: BTreeMap<Address, BTreeSet<u64>>,
}

/// The URI and byte range of an init section.
type Address = (String, Option<(u64, u64)>);

/// An init section that has been read: its URI, its byte range and its hashes.
type Read = (String, Option<ByteRange>, HashedObject);

/// The init section that a segment needs.
#[derive(Debug, PartialEq)]
pub(crate) struct Need {
    /// The sequence number that identifies the init section.
    pub(crate) sequence: u64,
    /// Whether the init section must still be listed.
    pub(crate) new: bool,
    /// Its hashes, if it has already been read.
    pub(crate) read: Option<HashedObject>,
}

impl InitRuns {
    /// Continues with the runs that an earlier run of the signer remembered.
    pub(crate) fn resume(runs: Vec<InitState>) -> Self {
        Self { runs, ..Self::default() }
    }

    /// Returns the known runs for a restart.
    pub(crate) fn remembered(&self) -> Vec<InitState> {
        self.runs.clone()
    }

    /// Returns the init section for a segment that is being listed. `discontinuity` is the segment's
    /// discontinuity sequence number.
    pub(crate) fn need(&mut self, sequence: u64, discontinuity: u64, init: &DeclaredInit) -> Need {
        let run = self.name(sequence, discontinuity, init);
        let new = self.listed.insert(run);
        while self.listed.len() > 2 * REMEMBERED {
            self.listed.pop_first();
        }
        let read = new.then(|| self.find_read(init)).flatten();
        Need { sequence: run, new, read }
    }

    /// Returns the sequence number that identifies a segment's init section: that of the run to
    /// which the segment belongs. Starts a new run if necessary. The segment may still be incomplete,
    /// so that only parts of it are listed.
    pub(crate) fn name(&mut self, sequence: u64, discontinuity: u64, init: &DeclaredInit) -> u64 {
        let place = self.runs.partition_point(|run| run.sequence <= sequence);
        let before = place.checked_sub(1);
        let known = before.map(|at| &self.runs[at]);
        let number = known.and_then(|run| run.discontinuity_sequence);
        let is_cut = number.is_some_and(|number| number < discontinuity);
        let goes_on =
            known.is_some_and(|run| run.sequence == sequence || !is_cut && self.is_same(run, init));
        if is_cut && self.runs.iter().any(|run| run.is(init)) {
            let is_other = |(uri, range, _): &Read| *uri != init.uri || *range != init.byte_range;
            self.read.retain(is_other);
        }
        let name = match before.filter(|_| goes_on) {
            Some(at) => {
                // Some origins count only the discontinuities that they list, so the number may
                // have decreased.
                self.runs[at].discontinuity_sequence = Some(discontinuity);
                self.runs[at].sequence
            }
            None => {
                self.start_run(place, sequence, discontinuity, init);
                sequence
            }
        };
        self.meant.entry(address(init)).or_default().insert(name);
        name
    }

    /// Remembers the hashes of an init section.
    pub(crate) fn read(&mut self, descriptor: &Descriptor) {
        let hashed = HashedObject {
            length: descriptor.length,
            chunk_hashes: descriptor.chunk_hashes.clone(),
        };
        self.read_ahead(descriptor.uri.clone(), descriptor.byte_range, hashed);
    }

    /// Remembers the hashes of an init section that is not listed yet.
    pub(crate) fn read_ahead(
        &mut self,
        uri: String,
        byte_range: Option<ByteRange>,
        hashed: HashedObject,
    ) {
        self.read.push_back((uri, byte_range, hashed));
        if self.read.len() > REMEMBERED {
            self.read.pop_front();
        }
    }

    /// Handles the loss of an init section. The next segment that needs it lists it again.
    pub(crate) fn give_up(&mut self, sequence: u64) {
        self.listed.remove(&sequence);
    }

    /// Learns from a playlist which run each URI stands for. Segments up to `newest` were listed
    /// before.
    pub(crate) fn learn(&mut self, playlist: &MediaPlaylist, newest: Option<u64>) {
        self.meant.clear();
        let before = |segment: &&Segment| newest.is_some_and(|newest| segment.sequence <= newest);
        let mut last = None;
        for segment in playlist.segments.iter().take_while(before) {
            let (Some(init), Some(run)) = (&segment.init, self.before(segment.sequence)) else {
                continue;
            };
            // Most segments have the same init section as the previous one.
            let at = (Arc::as_ptr(init), run);
            if last.replace(at) != Some(at) {
                self.meant.entry(address(init)).or_default().insert(run);
            }
        }
    }

    fn before(&self, sequence: u64) -> Option<u64> {
        let place = self.runs.partition_point(|run| run.sequence <= sequence);
        Some(self.runs[place.checked_sub(1)?].sequence)
    }

    /// Returns whether a run has this init section. The URI may have changed since the run began.
    fn is_same(&self, run: &InitState, init: &DeclaredInit) -> bool {
        match self.meant.get(&address(init)) {
            Some(runs) => runs.contains(&run.sequence),
            None => run.is(init),
        }
    }

    fn start_run(&mut self, place: usize, sequence: u64, discontinuity: u64, init: &DeclaredInit) {
        let (identity, query) = parts(&init.uri);
        let run = InitState {
            sequence,
            identity: identity.to_owned(),
            query: Some(query.to_owned()),
            byte_range: range(init),
            discontinuity_sequence: Some(discontinuity),
        };
        self.runs.insert(place, run);
        if self.runs.len() > REMEMBERED {
            self.runs.remove(0);
        }
    }

    pub(crate) fn find_read(&self, init: &DeclaredInit) -> Option<HashedObject> {
        self.hashes(&init.uri, init.byte_range).cloned()
    }

    /// Returns the hashes of an init section if it has been read.
    pub(crate) fn hashes(&self, uri: &str, range: Option<ByteRange>) -> Option<&HashedObject> {
        let mut read = self.read.iter().rev();
        let found = read.find(|(known, place, _)| known == uri && *place == range);
        found.map(|(.., hashed)| hashed)
    }
}

impl InitState {
    fn is(&self, init: &DeclaredInit) -> bool {
        let (identity, query) = parts(&init.uri);
        // A state that an earlier release wrote has no query.
        let same_query = self.query.as_ref().is_none_or(|known| known == query);
        self.identity == identity && same_query && self.byte_range == range(init)
    }
}

fn parts(uri: &str) -> (&str, &str) {
    let identity = identity(uri);
    (identity, &uri[identity.len()..])
}

fn range(init: &DeclaredInit) -> Option<(u64, u64)> {
    init.byte_range.map(|range| (range.offset, range.length))
}

fn address(init: &DeclaredInit) -> Address {
    (init.uri.clone(), range(init))
}

#[cfg(test)]
mod tests {
    use espalier_media::hls;

    use super::*;

    fn init(name: &str) -> DeclaredInit {
        DeclaredInit {
            uri: format!("http://origin.example/{name}.mp4"),
            byte_range: None,
            key_lines: Arc::from([]),
        }
    }

    fn playlist(segments: &str) -> MediaPlaylist {
        let head = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:5\n";
        let text = format!("{head}{segments}");
        let base = "http://origin.example/live.m3u8";
        hls::parse_media_playlist(text.as_bytes(), base, &hls::Variables::new())
            .expect("a playlist")
    }

    #[test]
    fn a_run_is_named_by_its_first_segment() {
        let mut runs = InitRuns::default();
        let mut need = |sequence, name| {
            let need = runs.need(sequence, 0, &init(name));
            (need.sequence, need.new)
        };
        assert_eq!(need(5, "a"), (5, true));
        assert_eq!(need(6, "a"), (5, false));
        assert_eq!(need(7, "b"), (7, true));
        assert_eq!(need(8, "a"), (8, true));
    }

    #[test]
    fn names_survive_a_restart() {
        let mut before = InitRuns::default();
        before.need(5, 0, &init("a"));
        before.need(9, 0, &init("b"));
        let mut after = InitRuns::resume(before.remembered());
        assert_eq!(after.need(8, 0, &init("a")), Need { sequence: 5, new: true, read: None });
        assert_eq!(after.need(9, 0, &init("b")), Need { sequence: 9, new: true, read: None });
        assert_eq!(after.need(10, 0, &init("b")).sequence, 9);
    }

    #[test]
    fn bytes_are_not_read_twice() {
        let mut runs = InitRuns::default();
        let hashed = espalier_media::ObjectHasher::new().finish();
        runs.need(5, 0, &init("a"));
        runs.read(&init("a").descriptor(espalier_media::TrackIndex(0), 0, 5, hashed.clone()));
        runs.need(6, 0, &init("b"));
        assert_eq!(runs.need(7, 0, &init("a")).read, Some(hashed));
    }

    #[test]
    fn an_init_section_that_was_given_up_is_listed_again_under_its_number() {
        let playlist = playlist(
            "#EXT-X-MAP:URI=\"a.mp4\"\n#EXTINF:2,\n5.m4s\n\
             #EXT-X-MAP:URI=\"b.mp4\"\n#EXTINF:2,\n6.m4s\n#EXTINF:2,\n7.m4s\n",
        );
        let mut runs = InitRuns::default();
        runs.need(5, 0, &init("a"));
        runs.need(6, 0, &init("b"));
        runs.give_up(6);
        runs.learn(&playlist, Some(6));
        assert_eq!(runs.need(7, 0, &init("b")), Need { sequence: 6, new: true, read: None });
    }

    #[test]
    fn segments_keep_their_init_section_when_a_later_run_returns_to_it() {
        let mut runs = InitRuns::default();
        for (sequence, name) in [(5, "a"), (6, "a"), (7, "b"), (8, "a")] {
            runs.need(sequence, 0, &init(name));
        }
        let names = [(6, "a"), (7, "b"), (8, "a"), (9, "a")]
            .map(|(sequence, name)| runs.name(sequence, 0, &init(name)));
        assert_eq!(names, [5, 7, 8, 8]);
    }

    #[test]
    fn an_init_section_is_read_again_after_a_discontinuity() {
        let hashed = espalier_media::ObjectHasher::new().finish();
        let mut runs = InitRuns::default();
        let mut need = |sequence, discontinuity| {
            let need = runs.need(sequence, discontinuity, &init("a"));
            let is_known = need.read.is_some();
            runs.read_ahead(init("a").uri, None, hashed.clone());
            (need.sequence, need.new, is_known)
        };
        assert_eq!(need(5, 1), (5, true, false));
        assert_eq!(need(6, 2), (6, true, false));
        assert_eq!(need(7, 2), (6, false, false));
        // The origin does not count the discontinuities that it no longer lists.
        assert_eq!(need(8, 0), (6, false, false));
        assert_eq!(need(9, 1), (9, true, false));
    }

    #[test]
    fn a_new_token_in_the_query_makes_no_new_init_section() {
        let playlist = |token: u32| {
            let segments = (5..9).map(|sequence| {
                let version = sequence / 7;
                format!(
                    "#EXT-X-MAP:URI=\"i.mp4?v={version}&t={token}\"\n#EXTINF:2,\n{sequence}.m4s\n"
                )
            });
            playlist(&segments.collect::<String>())
        };
        let mut runs = InitRuns::default();
        let mut newest = None;
        for token in 0..3 {
            let playlist = playlist(token);
            runs.learn(&playlist, newest);
            let needs = playlist.segments.iter().map(|segment| {
                let init = segment.init.as_ref().expect("an init section");
                runs.need(segment.sequence, 0, init).sequence
            });
            assert_eq!(needs.collect::<Vec<_>>(), [5, 5, 7, 7]);
            newest = Some(7);
        }
    }
}
