//! Checks everything that an engine publishes to its player.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use espalier_media::{ObjectKey, ObjectKind, Statement};
use espalier_peer_core::{Provenance, Publication};

use crate::origin::Origin;

/// A player that compares all data with the origin's.
#[derive(Debug, Default)]
pub struct Player {
    /// All listed objects.
    pub listed: BTreeSet<ObjectKey>,
    /// The received chunks of incomplete objects.
    chunks: BTreeMap<ObjectKey, BTreeSet<u32>>,
    whole: BTreeSet<ObjectKey>,
    /// When the first verified chunk of each segment arrived.
    pub begun: BTreeMap<u64, Duration>,
    /// When each segment was complete and verified.
    pub completed: BTreeMap<u64, Duration>,
    /// When each unverified segment arrived.
    pub unverified: BTreeMap<u64, Duration>,
    /// The segments that the engine has given up.
    pub(crate) lost: BTreeSet<u64>,
    /// Where the bytes of each segment came from.
    pub from: BTreeMap<u64, Provenance>,
    /// Whether unverified objects may have other bytes than at the origin.
    pub tolerates_other_bytes: bool,
    newest_listed: BTreeMap<u32, ObjectKey>,
    /// The playable segments of all tracks except for the first.
    others: BTreeSet<(u32, u64)>,
}

impl Player {
    pub(crate) fn take(&mut self, publication: Publication, origin: &Origin, now: Duration) {
        match publication {
            Publication::Header(_) => {}
            Publication::Evicted { object } => drop(self.chunks.remove(&object)),
            Publication::Lost { object } => self.lost.extend(origin.numbers(&object)),
            Publication::Listed(statement) => match &*statement {
                Statement::Object(descriptor) => {
                    let init = descriptor.init_key();
                    let is_listed = init.is_none_or(|init| self.listed.contains(&init));
                    assert!(is_listed, "{} comes before its init section", descriptor.key);
                    self.list(descriptor.key);
                }
                Statement::Master(_) | Statement::Track(_) => panic!("no descriptor is listed"),
            },
            Publication::Chunk { object, index, bytes } => {
                assert!(self.listed.contains(&object), "a chunk of {object}, which is not listed");
                let truth = origin.bytes(&object);
                let size = object.kind.chunk_size();
                let start = index.0 as usize * size;
                let end = truth.len().min(start + size);
                assert_eq!(bytes, truth.slice(start..end), "chunk {} of {object}", index.0);
                let again = self.whole.contains(&object);
                let new = self.chunks.entry(object).or_default().insert(index.0);
                assert!(new && !again, "chunk {} of {object} twice", index.0);
                if object.track.whole().0 == 0 {
                    for number in origin.numbers(&object) {
                        self.begun.entry(number).or_insert(now);
                    }
                }
            }
            Publication::Complete { object, at, from } => {
                assert_eq!(at, now);
                let length = origin.bytes(&object).len();
                let chunks = self.chunks.remove(&object).map_or(0, |chunks| chunks.len());
                self.whole.insert(object);
                assert_eq!(
                    chunks,
                    length.div_ceil(object.kind.chunk_size()),
                    "{object} is not complete"
                );
                assert_eq!(from.total(), length as u64);
                let track = object.track.whole().0;
                for number in origin.numbers(&object) {
                    if track > 0 {
                        self.others.insert((track, number));
                        continue;
                    }
                    let twice = self.completed.insert(number, now);
                    assert!(twice.is_none(), "{object} complete twice");
                    self.from.insert(number, from);
                }
            }
            Publication::Unverified { object, descriptor, body } => {
                let body = body.concat();
                let right = body[..] == origin.bytes(&object)[..];
                assert!(right || self.tolerates_other_bytes, "{object} unverified and wrong");
                assert!(descriptor.is_some() || self.listed.contains(&object));
                self.list(object);
                if object.track.0 > 0 {
                    self.others.insert((object.track.0, object.sequence));
                } else if object.kind == ObjectKind::Segment {
                    let twice = self.unverified.insert(object.sequence, now);
                    assert!(twice.is_none(), "{object} unverified twice");
                }
            }
        }
    }

    /// Lists an object. Segments must be listed in order, because players notice only segments at
    /// the end of a playlist.
    fn list(&mut self, key: ObjectKey) {
        if self.listed.insert(key) && key.kind == ObjectKind::Segment {
            let newest = self.newest_listed.entry(key.track.0).or_insert(key);
            assert!(key >= *newest, "{key} is listed behind {newest}");
            *newest = key;
        }
    }

    /// Returns whether a segment of a track other than the first is playable.
    pub fn has_other(&self, track: u32, sequence: u64) -> bool {
        self.others.contains(&(track, sequence))
    }

    /// Returns the playable segments of the first track.
    #[must_use]
    pub fn had(&self) -> BTreeSet<u64> {
        self.completed.keys().chain(self.unverified.keys()).copied().collect()
    }
}
